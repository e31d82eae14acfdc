"""Lists what a sweep was to check, and has not.

A sweep is valid only if every trial was checked. So each that has neither passed nor failed belongs
to an *omission*, and so does each gap in the record of the test. Like a finding, an omission has a
name, by which the user can accept it. Trials that never began are none: see `Sweep.verdict`.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from splitbrain.engine.findings.accepted import AcceptedFinding, find_accepted_trial
from splitbrain.engine.store.sweep_file import PASSED, Omission, Outcome, Trial, Try
from splitbrain.search.sweep.windows import name_finding

CHECKED = (*PASSED, Outcome.FAILED)
_GAP = "gap"
_ONLY_ON_USED = "only on a cluster that earlier trials had used"
_TEXTS = {
    Outcome.NOT_REACHED: "the point did not come again; make the test do the same each time",
    Outcome.SKIPPED: "the system hangs at the points before and after; mend that first",
}


def list_omissions(
    test: str, trials: Sequence[Trial], gaps: Mapping[str, str], accepted: Sequence[AcceptedFinding]
) -> list[Omission]:
    """Return the omissions. Trials with the same outcome for the same reason share one."""
    rows = [(_GAP, name, Try(outcome=Outcome.UNKNOWN, text=text)) for name, text in gaps.items()]
    rows += [
        (trial.outcome.value, trial.name, _explain(trial))
        for trial in trials
        if trial.outcome not in (*CHECKED, Outcome.NOT_TRIED)
    ]
    alike: dict[tuple[str, str, str | None], dict[str, str | None]] = defaultdict(dict)
    for symptom, subject, why in rows:
        entry = find_accepted_trial(accepted, test, subject, symptom)
        text = f"{why.text} ({why.line})" if why.line else why.text
        alike[symptom, text, None if entry is None else entry.reason][subject] = why.output
    return [
        Omission(
            name=name_finding(test, symptom, next(iter(outputs))),
            symptom=symptom,
            subjects=[*outputs],
            text=text,
            output=next(filter(None, outputs.values()), None),
            accepted=reason,
        )
        for (symptom, text, reason), outputs in alike.items()
    ]


def _explain(trial: Trial) -> Try:
    """Return a try whose text says why a trial does not count."""
    if trial.outcome in _TEXTS:
        return Try(outcome=trial.outcome, text=_TEXTS[trial.outcome])
    if trial.outcome is Outcome.FLAKY:
        first = min(trial.failures, key=lambda it: it.is_on_used_cluster)
        why = _ONLY_ON_USED if first.is_on_used_cluster else "which a slow machine may explain"
        text = f"failed {trial.rate}, {why}: {first.text}"
        return Try(outcome=trial.outcome, text=text, line=first.line, output=first.output)
    return next(it for it in trial.tries if it.outcome is Outcome.UNKNOWN)
