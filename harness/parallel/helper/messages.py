"""What a caller and the processes of its call send to each other."""

import signal
from typing import NamedTuple

CALL = "call"
ANSWER = "answer"
"""The files in the folder of a call: the pickles of its function, and of its result or error."""

INTERRUPTS = frozenset({signal.SIGINT, signal.SIGTERM, signal.SIGHUP})
"""The helper and the keepers block these signals. They end when the caller and the child have."""

SURROUNDINGS = "surroundings"
"""The file with the pickle of the following."""


class Surroundings(NamedTuple):
    """What a new interpreter would get from the caller, at the time of the call."""

    environment: dict[str, str]
    directory: str
    import_path: list[str]
