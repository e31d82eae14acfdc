"""The entry point of `python -m compare_verdicts`."""

import sys

from compare_verdicts.command import main
from compare_verdicts.selection import IMPORT_FOLDERS

if __name__ == "__main__":
    sys.path += map(str, IMPORT_FOLDERS)
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit("compare-verdicts: interrupted; the same command resumes")
