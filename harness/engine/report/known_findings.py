"""Describes the known findings of the included databases, in the reports of runs and of hunts."""

from splitbrain.core.run import MatchedFinding

_NATURES = {"documented": "documented behaviour", "defect": "a defect"}


def describe_nature(finding: MatchedFinding) -> str:
    """Return a text such as "a defect, fixed in 2.9.21"; empty if neither part is known."""
    parts = []
    if finding.nature is not None:
        parts.append(_NATURES.get(finding.nature, finding.nature))
    if finding.repaired_in:
        verb = "changed" if finding.nature == "documented" else "fixed"
        parts.append(f"{verb} in {', '.join(finding.repaired_in)}")
    return ", ".join(parts)


def describe_cause(finding: MatchedFinding) -> str:
    """Return what happens, which options avoid it, and where it was reported."""
    parts = [finding.claim]
    if finding.avoided:
        parts.append(f"it does not happen {finding.avoided}")
    return "; ".join([*parts, f"see {finding.source}"])
