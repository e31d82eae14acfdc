"""The kinds of point, in the order in which a sweep tries them."""

from collections.abc import Callable, Sequence

from splitbrain.search.sweep.files import Files
from splitbrain.search.sweep.kind import PointKind
from splitbrain.search.sweep.messages import Messages

KINDS: Sequence[Callable[[], PointKind]] = (Messages, Files)
