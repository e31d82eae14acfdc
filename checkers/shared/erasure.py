"""Which acknowledged writes a system may have lost, because a fault erased or damaged files.

Such a write may have had its only copy in those files. That excuses no linearizable write, which
must survive every fault, as the checker `linearizable` also demands. Nor does it excuse nodes that
disagree in the end.
"""

from collections.abc import Iterable

import numpy as np

from splitbrain.core.columns import Booleans
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.history import History


def mask_erasable(history: History, faults: Iterable[FaultLife]) -> Booleans:
    """Return for each row whether it was acknowledged, and a fault may have erased its effect."""
    is_erasable = np.zeros(len(history), np.bool_)
    for fault in faults:
        if fault.hit(Effect.LOSES_ALL_DATA, Effect.DAMAGES_FILES):
            is_at_risk = history.start_ns <= (fault.healed_ns or fault.at_ns)
            if fault.is_promised_wipe:
                # It began by waiting for the system to settle, which copied all earlier writes.
                is_at_risk &= history.end_ns.items >= fault.earliest_ns
            is_erasable |= is_at_risk
    is_erasable &= history.took_effect
    return is_erasable
