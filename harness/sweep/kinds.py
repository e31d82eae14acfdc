"""The kinds of point, in the order in which a sweep tries them."""

from collections.abc import Callable, Sequence

from splitbrain.sweep.files import Files
from splitbrain.sweep.kind import PointKind
from splitbrain.sweep.messages import Messages

KINDS: Sequence[Callable[[], PointKind]] = (Messages, Files)
