#!/bin/sh
# Runs `make install` on the newest Python, and then a simulated run: `make test-newest-python`.
# A pinned version that has no wheel for that Python would fail here, or compile for a long time.
set -eu
cd "$(dirname "$0")/../.."
version=3.15.0

home=$(.venv/bin/python -P - $version <<'END'
import sys

from splitbrain.releases.cache import fetch_release, release_path
from splitbrain.releases.conda import CondaPackage

python = CondaPackage("python")
fetch_release(python, sys.argv[1], lambda line: print(line, file=sys.stderr))
print(release_path(python, sys.argv[1]))
END
)

# In this checkout, a second install would replace the links that .venv uses.
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
git ls-files -z --cached --others --exclude-standard -- . ':!tests' |
    tar --create --null --files-from - --ignore-failed-read | tar --extract --directory "$copy"
cd "$copy"

# The machine has its Debian packages, and in CI another part may be using apt.
: >harness/cluster/system_packages.sh
make --no-print-directory install PYTHON="$home/bin/python3"
.venv/bin/splitbrain run --cluster sim --seed 1 --time-limit 10
