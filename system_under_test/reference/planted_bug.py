"""Creates the entries of the tables of planted bugs."""

from collections.abc import Mapping
from typing import Any

from splitbrain.core.bug import PlantedBug
from splitbrain.core.fault import Schedule
from splitbrain.core.value import Value
from splitbrain.core.verdict import Failure


def planted_bug(
    name: str,
    promise: str,
    defect: str,
    found_as: str,
    schedule: Schedule,
    *,
    options: Mapping[str, Value] | None = None,
    is_option: bool = False,
    **settings: Any,  # noqa: ANN401 - as `PlantedBug` declares them
) -> PlantedBug:
    """Return a planted bug, which an option of the system switches on.

    promise: the guarantee that it breaks. defect: what the code does wrong, with a reference if it
    is described in the literature. found_as: the checker and the anomaly, as "checker: anomaly".
    The default workload is the one with the checker's name.
    is_option: no code is planted; one of the `options` is the defect.
    """
    checker, anomaly = Failure.parse(found_as)
    switch: Mapping[str, Value] = {} if is_option else {"bugs": [name]}
    return PlantedBug(
        name=name,
        promise=promise,
        origin=defect,
        checker=checker,
        anomaly=anomaly,
        schedule=schedule,
        options={**switch, **(options or {})},
        **{"workload": checker, **settings},
    )
