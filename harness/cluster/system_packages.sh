#!/bin/sh
# Installs the few Debian packages that splitbrain needs, and says what it does.
#
#   for the virtual environment   python3-venv
#   for embedded hosts            openssh-server (one sshd a host), nftables (partitions),
#                                 iproute2 (links), util-linux (namespaces)
#   for those without root        uidmap (users other than root, as PostgreSQL needs)
#   for clock skew                gcc, libc6-dev (two small libraries)
#   for the tests, in CI          chromium-driver (the pages of runs), cpio (emulated machines' files),
#                                 g++ (programs whose source lines are read), gpg (a signed repository)
#
# How they are installed says install_packages.sh. What systems under test need comes with the runs
# that test them.
set -eu
[ "$(uname)" = Linux ] || exit 0 # no package would give it embedded hosts

has() { command -v "$1" >/dev/null 2>&1 || [ -x "/usr/sbin/$1" ] || [ -x "/sbin/$1" ]; }

missing=""
want() { # COMMAND PACKAGE...
    probe=$1
    shift
    has "$probe" || missing="$missing $*"
}
want python3 python3
python3 -c 'import ensurepip, venv' >/dev/null 2>&1 || missing="$missing python3-venv"
want sshd openssh-server
want ssh-keygen openssh-client
want nft nftables
want ip iproute2
want unshare util-linux
# Its programs work only when root has installed them.
[ "$(id -u)" = 0 ] || ! has sudo || want newuidmap uidmap
want cc gcc
[ -z "${SPLITBRAIN_CI:-}" ] || { want chromedriver chromium-driver; want cpio cpio; want c++ g++; }
[ -z "${SPLITBRAIN_CI:-}" ] || { want gpg gpg; want gpg-agent gpg-agent; }
printf '#include <time.h>\nint main(void){return 0;}\n' |
    cc -x c -o /dev/null - >/dev/null 2>&1 || missing="$missing gcc libc6-dev"

# shellcheck disable=SC2046,SC2086 # lists of words
exec sh "$(dirname "$0")/install_packages.sh" $(printf '%s\n' $missing | sort -u)
