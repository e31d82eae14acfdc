"""Cut off one of the greeters and replace it; print as JSON who greeted whom in each phase."""

import json
from pathlib import Path

from splitbrain import catalog
from splitbrain.core.cluster import collect_daemon_specs
from splitbrain.util.polling import wait_until

cluster = catalog.cluster(f"kubernetes:{Path(__file__).with_name('greeters.yaml')}", node_count=3)
alone, *others = cluster.topology.nodes
offsets = dict.fromkeys(others, 0)


def heard() -> list[str]:
    """Return the greetings that the others have logged since the last call."""
    lines = []
    for node in others:
        text = cluster.host(node).get("/dev/stdout/greeter", offset=offsets[node])
        offsets[node] += len(text)
        lines += text.decode().splitlines()
    return lines


def listen(*awaited: str, times: int = 1) -> list[str]:
    lines: list[str] = []

    def lack() -> str | None:
        lines.extend(heard())
        return next((one for one in awaited if lines.count(one) < times), None)

    assert wait_until(lack, 120) is None, (awaited, set(lines))
    return sorted(set(lines))


def greetings(node: str) -> list[str]:
    return [f"{way} {cluster.host(node).pod.name}" for way in ("each", "any")]


with cluster.entered():
    try:
        cluster.up()
        cluster.start(collect_daemon_specs(None, cluster))
        found = {"old": greetings(alone), "before": listen(*greetings(alone))}
        grudge = {alone: frozenset(others), **dict.fromkeys(others, frozenset([alone]))}
        found["proof"] = cluster.network.cut("cut", grudge)
        listen(*greetings(others[0]), times=5)  # lines that were under way
        found["cut"] = listen(*greetings(others[0]), times=15)
        cluster.pods.remove(alone, evict=False, grace_s=None)
        assert wait_until(lambda: "ends" if cluster.pods.is_ending(alone) else None, 120) is None
        assert wait_until(lambda: cluster.daemons.starting([alone]), 120) is None
        found["new"] = greetings(alone)
        found["replaced"] = listen(*greetings(others[0]), times=5) + listen(
            *greetings(others[0]), times=10
        )
        cluster.network.heal("cut")
        found["healed"] = listen(*greetings(alone))
        print(json.dumps(found))
    finally:
        cluster.down()
