"""A run that has started on a crash image is accused of an outage only if its daemons had one."""

import msgspec
import pytest
from made_services import series, service_of

from splitbrain.checkers.every_run.recovery import Recovery as RecoveryChecker
from splitbrain.core.crash_states import RECOVERIES, Recovery, Trouble
from splitbrain.core.verdict import Anomaly

DOWN = Trouble(symptom="no-recovery", text="it does not start", signature="exit", is_outage=True)
WRONG = Trouble(symptom="lost-write", text="a key is missing", signature="key")


@pytest.mark.parametrize(
    ("recovery", "is_accused"),
    [
        (Recovery(trouble=DOWN), True),
        (Recovery(trouble=DOWN, is_screened=True), False),
        (Recovery(trouble=WRONG), False),
        (Recovery(), False),
    ],
)
def test_only_the_outage_on_an_image_that_was_tried_is_an_anomaly(recovery, is_accused):
    facts = {RECOVERIES: msgspec.to_builtins([recovery])}
    evidence = service_of(*series(1, "..."), faults=(), facts=facts).evidence
    outage = Anomaly(name=DOWN.symptom, explanation=DOWN.text, signature=DOWN.signature)
    assert RecoveryChecker().check(evidence).anomalies == ((outage,) if is_accused else ())
