"""Writes the tracebacks of clients as they come, so that a run that is killed has them too."""

from contextlib import suppress
from dataclasses import dataclass, field

import msgspec

from splitbrain.core.value import Value
from splitbrain.engine.store.run_directory import MemoryRun, RunDirectory
from splitbrain.user_code.client_exceptions import FILE, ClientException
from splitbrain.util.masking import mask_text


@dataclass(slots=True)
class TracebackFile:
    """The file `tracebacks.txt` of a run."""

    run: RunDirectory | MemoryRun
    kinds: list[Value] = field(default_factory=list)
    """The kinds of exception in the file, as the run's facts list them."""

    def append(self, exception: ClientException) -> None:
        self.kinds.append(msgspec.to_builtins(exception.kind))
        if isinstance(self.run, RunDirectory):
            # The journal reports a full disk.
            with suppress(OSError), (self.run.path / FILE).open("a", encoding="utf-8") as file:
                file.write(mask_text(f"== {exception.kind}\n{exception.traceback}\n"))
