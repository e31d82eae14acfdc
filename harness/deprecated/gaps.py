"""The kinds of gap, for checkers that call `Verdict.with_gaps`. They are rules now."""

from __future__ import annotations

from enum import StrEnum

from splitbrain.core.gaps import GAP_RULES

GapKind = StrEnum("GapKind", {rule.name: str(rule) for rule in GAP_RULES})  # type: ignore[misc]
