"""Masks secrets in the report of a test, from which the terminal and JUnit take their texts."""

import pytest

from splitbrain.util.masking import mask_text

_FIELDS = ("longrepr", "sections", "user_properties", "wasxfail", "splitbrain_suite")


def mask_report(report: pytest.TestReport) -> None:
    """Mask the failure, the captured output and the attachment of a report, in place."""
    for field in _FIELDS:
        if hasattr(report, field):
            setattr(report, field, _mask(getattr(report, field)))


def _mask(part: object) -> object:
    if type(part) is str:
        return mask_text(part)
    if type(part) in (list, tuple):
        assert isinstance(part, list | tuple)
        return type(part)(map(_mask, part))
    if isinstance(part, dict):
        return {key: _mask(item) for key, item in part.items()}
    # pytest keeps a traceback as a tree of its own classes, whose leaves are lines.
    if type(part).__module__.startswith("_pytest._code") and hasattr(part, "__dict__"):
        vars(part).update({name: _mask(item) for name, item in vars(part).items()})
    return part
