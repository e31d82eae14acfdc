"""The settings that a command such as `maelstrom test` puts into a plan without being asked.

A plan does not record who chose a setting. The title of a report leaves these out.
"""

from collections.abc import Collection, Mapping

IMPLIED_SETTINGS: Mapping[str, Collection[str]] = {
    "maelstrom": (
        *("args=[]", "first_id=0", "first_id=1", "emulated=true"),
        *("log_net_send=false", "log_net_recv=false"),
        *("keys=4", "concurrent_keys=4", "length=4", "txns_per_set=51"),
    ),
}
"""By system, as a report would print them."""
