"""Lets a nemesis draw its faults, and checks them.

A nemesis may be a user's plug-in. Its faults must be of its own kind, have unique ids, and be
storable as JSON. They are returned as read back from JSON, so a run and its replay get the same.
"""

from collections.abc import Callable, Iterable, Sequence

from splitbrain.core.errors import ContractError, HarnessError
from splitbrain.core.fault import DrawContext, Fault, Schedule
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import require_value
from splitbrain.nemeses.schedules.by_role import draw_by_role
from splitbrain.user_code.tracebacks import error_text


def draw_valid_faults(nemesis: Nemesis, rng: Keyed, context: DrawContext) -> tuple[Fault, ...]:
    """Let one nemesis draw, and check its faults. Raises: ContractError for an invalid one."""

    def draw(role_context: DrawContext) -> tuple[Fault, ...]:
        return validate_draw(nemesis.kind, lambda: nemesis.draw(rng, role_context))

    if context.roles:
        return draw_by_role(nemesis.kind, draw, rng.child("roles"), context)
    return draw(context)


def validate_draw(kind: str, draw: Callable[[], Iterable[Fault]]) -> tuple[Fault, ...]:
    """Return the faults that `draw` yields, and check that they can be stored as JSON.

    Raises: ContractError where they cannot.
    """
    try:
        drawn = tuple(draw())
    except HarnessError:
        raise
    except Exception as error:
        message = f"the nemesis {kind!r} failed in `draw`: {error_text(error)}"
        raise ContractError(message) from error

    for fault in drawn:
        if not isinstance(fault, Fault):
            raise ContractError(f"the nemesis {kind!r} drew {fault!r}, which is not a Fault")
        if fault.kind != kind:
            raise ContractError(f"the nemesis {kind!r} drew a fault of the kind {fault.kind!r}")

    require_unique_ids(drawn)
    try:
        return Schedule.from_value(require_value(Schedule(drawn).to_value())).faults
    except (HarnessError, TypeError, ValueError, AttributeError) as error:
        message = f"the nemesis {kind!r} drew a fault that cannot be stored: {error}"
        raise ContractError(message) from error


def require_unique_ids(faults: Sequence[Fault]) -> None:
    """Raise ContractError if two faults have the same id."""
    seen: set[str] = set()
    for fault in faults:
        if fault.id in seen:
            message = f"the nemesis {fault.kind!r} drew a second fault with the id {fault.id!r}"
            raise ContractError(message)
        seen.add(fault.id)
