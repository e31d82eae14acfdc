"""The testbed as nemeses written for earlier releases know it."""

from collections.abc import Callable, Mapping
from dataclasses import fields

from splitbrain.core.facets import HostStress, Testbed
from splitbrain.core.former_names import warn_once

METHODS: Mapping[str, Mapping[str, str]] = {
    "network": {"mend": "heal", "disturb": "shape", "cannot_disturb": "cannot_shape"},
    "daemons": {"release": "heal"},
    "clocks": {"release": "heal"},
    "stress": {"release": "heal", "burden": "stress"},
    "disks": {
        "release": "heal",
        "trouble": "fail",
        "cannot_trouble": "cannot_fail",
        "damage": "corrupt",
    },
}
"""By facet: a method that it had, and what that is called now."""


class _Facet:
    """A facet that also answers to the former names of its methods."""

    def __init__(self, name: str, facet: object) -> None:
        self._name = name
        self._facet = facet

    def __getattr__(self, name: str) -> object:
        now = METHODS[self._name].get(name)
        if now is None:
            return getattr(self._facet, name)
        warn_once(f"{self._name}.{name}", f"{self._name}.{now}")
        return getattr(self._facet, now)


class FormerTestbed(Testbed):
    """A testbed whose facets have their former methods, and which still has `burdens`."""

    @classmethod
    def of(cls, testbed: Testbed) -> FormerTestbed:
        values = {item.name: getattr(testbed, item.name) for item in fields(Testbed)}
        for name in METHODS:
            if values[name] is not None:
                values[name] = _Facet(name, values[name])
        return cls(**values)

    @property
    def burdens(self) -> HostStress | None:
        """The facet `stress`, by its former name."""
        warn_once("bed.burdens", "testbed.stress")
        return self.stress


def with_former_testbed(method: Callable[..., object]) -> Callable[..., object]:
    """Return a method of a user's nemesis that gets the testbed that it was written for."""
    return lambda testbed, *rest: method(FormerTestbed.of(testbed), *rest)
