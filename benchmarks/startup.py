"""Measures how much processor time commands take to start: the best of several runs.

python benchmarks/startup.py [REPEATS]
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

HISTORY = """\
{"process": 0, "type": "invoke", "f": "write", "key": "x", "value": 1, "time": 1}
{"process": 0, "type": "ok", "f": "write", "key": "x", "value": 1, "time": 2}
"""


def processor_s(*arguments: str) -> float:
    """Return the processor time of one command."""
    process = subprocess.Popen(
        (sys.executable, "-m", "splitbrain", *arguments), stdout=subprocess.DEVNULL
    )
    _, _, usage = os.wait4(process.pid, 0)
    return usage.ru_utime + usage.ru_stime


def main() -> None:
    """Measure each command, and print its best time."""
    repeats = int(sys.argv[1]) if len(sys.argv) > 1 else 10
    with tempfile.TemporaryDirectory() as folder:
        history = Path(folder, "history.jsonl")
        history.write_text(HISTORY)
        for arguments in (("--help",), ("check", str(history))):
            best = min(processor_s(*arguments) for _ in range(repeats))
            print(f"splitbrain {arguments[0]}: {best:.2f} s")


if __name__ == "__main__":
    main()
