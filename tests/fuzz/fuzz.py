"""Looks for inputs that a reader does not expect: `fuzz.py READER FOLDER... [-max_total_time=S]`.

Atheris changes inputs and keeps those that reach new code: libFuzzer has the options. What is found
is kept where `-artifact_prefix` says; it belongs into the corpus once it is mended.
"""

import os
import sys
from random import Random

import atheris
from change import changed

os.environ["ARROW_DEFAULT_MEMORY_POOL"] = "system"  # as `splitbrain` has it

with atheris.instrument_imports(include=["splitbrain"]):
    from readers import READERS


def mutate(data: bytes, max_size: int, seed: int) -> bytes:
    """Change an input: its bytes, or a value in it."""
    random = Random(seed)
    if random.random() < 0.3:
        return atheris.Mutate(data, max_size)
    return changed(data, random)[:max_size]


def main() -> None:
    """Hand the reader inputs until time is over, or one fails."""
    name, *options = sys.argv[1:]
    own = {"custom_mutator": mutate} if name in ("jsonl", "run") else {}
    atheris.Setup([sys.argv[0], *options], READERS[name], **own)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
