#!/bin/sh
# Makes the virtual environment of a checkout: make_environment.sh DIRECTORY, from its top folder.
#
# Its Python is $PYTHON, or else the version in .python-version. A version that the machine lacks,
# as Debian 12 and 13 do, is fetched from conda-forge into the user's cache.
#
# The stamp .complete is written by the Makefile afterwards; an environment without it is half-made
# and is made anew. Where Python has no ensurepip and nobody may install it, pip comes from Debian's
# own package, downloaded and unpacked into the user's cache.
set -eu
target=$1
cache=${XDG_CACHE_HOME:-$HOME/.cache}/splitbrain

fail() { echo "environment: $*" >&2 && exit 1; }
# Being on the path is not enough: pyenv has a program also for a version that it will not run.
runs() { "$1" -c '' >/dev/null 2>&1; }
is_new_enough() { "$1" -c 'import sys; sys.exit(sys.version_info < (3, 14))' 2>/dev/null; }

make_venv() { # PYTHON FOLDER
    if "$1" -c 'import ensurepip' 2>/dev/null; then
        "$1" -m venv "$2"
        return
    fi
    "$1" -m venv --without-pip "$2"
    mkdir -p "$cache/packages"
    echo "environment: Python has no ensurepip; taking pip from the package python3-pip-whl"
    (cd "$cache/packages" && apt-get download python3-pip-whl >/dev/null 2>&1) ||
        fail "cannot get it; install the package python3-venv"
    for package in "$cache"/packages/python3-pip-whl_*.deb; do
        dpkg -x "$package" "$cache/packages/unpacked"
    done
    wheel=$(printf '%s\n' "$cache"/packages/unpacked/usr/share/python-wheels/pip-*.whl | tail -n 1)
    "$2/bin/python" "$wheel/pip" install --quiet --no-index "$wheel"
}

fetch_python() { # VERSION FOLDER
    advice="install Python $1, or name another, as in PYTHON=python3.15"
    older=python3
    runs $older || older=/usr/bin/python3
    runs $older || fail "there is no Python; $advice"
    echo "environment: fetching Python $1 from conda-forge into $2 (about 200 MB)"
    fetcher=$(mktemp -d)
    trap 'rm -rf "$fetcher"' EXIT
    make_venv $older "$fetcher"
    rm -rf "$2"
    if ! "$fetcher/bin/python" -m pip install --quiet --disable-pip-version-check \
        --constraint constraints.txt py-rattler ||
        ! "$fetcher/bin/python" -I tools/fetch_python.py "$1" "$2"; then
        fail "cannot fetch it; $advice"
    fi
    touch "$2/.complete"
}

# An environment keeps the Python that it was made with, until PYTHON or the file names another.
python=${PYTHON:-python$(cat .python-version)}
if [ -z "${PYTHON:-}" ] && is_new_enough "$target/bin/python" &&
    [ -n "$(find "$target/.complete" -newer .python-version 2>/dev/null)" ]; then
    python=$target/bin/python
fi
if ! runs "$python"; then
    case $python in
        python3.1[4-9]) home=$cache/python/${python#python} ;;
        *) fail "$python does not run; name Python 3.14 or newer with PYTHON=..." ;;
    esac
    [ -e "$home/.complete" ] || fetch_python "${python#python}" "$home"
    python=$home/bin/python3
fi
is_new_enough "$python" || fail "splitbrain needs Python 3.14 or newer; name one with PYTHON=..."

version=$("$python" --version)
if [ -e "$target" ] && [ ! -e "$target/.complete" ]; then
    echo "environment: $target is half-made; making it anew"
    rm -rf "$target"
elif [ -e "$target" ] && [ "$("$target/bin/python" --version 2>&1)" != "$version" ]; then
    echo "environment: $target has another Python; making it anew"
    rm -rf "$target"
fi
began=$(date +%s)
if [ ! -e "$target" ]; then
    echo "environment: making $target with $version"
    # pyenv's links are in the home folder, where the tests' other users cannot follow them.
    make_venv "$("$python" -c 'import os, sys; print(os.path.realpath(sys.executable))')" "$target"
fi
"$target/bin/python" -c '
import tomllib
project = tomllib.load(open("pyproject.toml", "rb"))["project"]
extras = project["optional-dependencies"]
print("\n".join([*project["dependencies"], *extras["databases"], *extras["plots"], *extras["releases"], *extras["web"], *extras["dev"], "setuptools", "wheel"]))
' >"$target/wanted.txt"

by_pip() {
    "$target/bin/python" -m pip install --quiet --disable-pip-version-check \
        --constraint constraints.txt "$@"
}
# uv takes a fifth of pip's time. It does not read pip's settings: where those name an index of the
# user's own, pip is the one to ask.
by_uv() {
    if "$target/bin/python" -m pip config list | grep -q index-url; then return 1; fi
    uv=$(command -v uv) || { by_pip uv && uv="$target/bin/uv"; } || return 1
    "$uv" pip install --quiet --python "$target/bin/python" --constraint constraints.txt "$@"
}
echo "environment: installing the dependencies that constraints.txt pins"
by_uv --requirement "$target/wanted.txt" || {
    echo "environment: uv cannot, so pip does, which takes some minutes"
    by_pip --requirement "$target/wanted.txt"
}
size=$(du -sh "$target" | cut -f1)
echo "environment: done in $(($(date +%s) - began)) s, $size"
