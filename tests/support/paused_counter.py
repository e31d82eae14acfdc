"""The race of `counter.c` under `thread-pause`, on any kind of cluster."""

import contextlib
from pathlib import Path
from typing import Any

from compiled_programs import compiled, line_of
from one_daemon import output

from splitbrain.core.errors import NotInjectedYetError, StillInjectingError
from splitbrain.core.facets import ThreadPause
from splitbrain.core.system import DaemonSpec
from splitbrain.util.polling import tries

_ARGV = ("/opt/counter", "/var/lib/counter")
_LIMIT_S = 120.0


def require_pauses_at_its_race(cluster: Any, folder: Path) -> None:
    """Start the counter on n1 and pause it at its race; it must lose additions, and live on."""

    def state() -> list[int]:
        return [*map(int, output(cluster, "cat /var/lib/counter/state").split())]

    def takes_hold(pause: ThreadPause) -> bool:
        with contextlib.suppress(NotInjectedYetError, StillInjectingError):
            cluster.threads.pause("race", ["n1"], pause, 1)
            return True
        return False

    place = f"counter.c:{line_of('the race')} in add"
    cluster.host("n1").put(compiled(folder, "-g", "-static").read_bytes(), _ARGV[0], mode=0o755)
    spec = DaemonSpec(name="counter", argv=_ARGV, ready_line="ready", data_dirs=_ARGV[1:])
    cluster.start({"n1": [spec]})
    assert cluster.threads.cannot_pause() is None
    _, lost = state()
    pause = ThreadPause(at=place, least_ms=20, share=0.9)
    assert any(takes_hold(pause) for _ in tries(_LIMIT_S))
    assert any(state()[1] > lost + 100 for _ in tries(_LIMIT_S))
    cluster.threads.heal("race")
    assert {pause.place for pause in cluster.threads.pauses()} == {place}
    assert cluster.threads.failure is None
    additions, _ = state()
    assert any(state()[0] > additions for _ in tries(_LIMIT_S))
