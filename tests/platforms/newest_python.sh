#!/bin/sh
# Runs the quick tests and a cluster of embedded hosts on the newest Python, which most users have:
# `make test-newest-python`. A pinned version without a wheel for it would also fail here.
set -eu
cd "$(dirname "$0")/../.."
python=python3.15

# In this checkout, a second install would replace the links that .venv uses.
top=$(mktemp -d)
trap 'rm -rf "$top"' EXIT
[ ! -e ../shared ] || ln -s "$PWD/../shared" "$top/shared" # the public histories
git clone --quiet --shared --no-checkout . "$top/splitbrain"
git ls-files -z --cached --others --exclude-standard |
    tar --create --null --files-from - --ignore-failed-read |
    tar --extract --directory "$top/splitbrain"
cd "$top/splitbrain"
git reset --quiet

make --no-print-directory test-without-hosts QUICK=--quick PYTHON=$python
.venv/bin/splitbrain run --cluster embedded --seed 1 --time-limit 10 --nemesis partition,kill,clock
