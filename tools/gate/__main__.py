"""The entry point of `python -m splitbrain.gate`."""

import sys

from splitbrain.cluster.embedded.user_namespace import ensure_root
from splitbrain.gate.command import entry

if __name__ == "__main__":
    if not any(word.startswith("--dask") for word in sys.argv):
        ensure_root()  # without root the program restarts in a user namespace, without a network
    sys.exit(entry())
