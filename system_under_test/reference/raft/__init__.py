"""The reference Raft on the controller, and its planted bugs."""

from typing import TYPE_CHECKING

from splitbrain.core.former_names import former_names

if not TYPE_CHECKING:
    __getattr__ = former_names(__name__)
