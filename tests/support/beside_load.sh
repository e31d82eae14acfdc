#!/bin/sh
# Repeats a command while all processors are busy: beside_load.sh TIMES COMMAND...
# A test that fails only then waits for a time, where it should wait for its condition.
times=$1 status=0 loads=""
shift
# shellcheck disable=SC2086 # a list of ids
trap 'kill $loads' EXIT
trap 'exit 130' INT TERM
for _ in $(seq "$(getconf _NPROCESSORS_ONLN)"); do
    while :; do :; done &
    loads="$loads $!"
done
for _ in $(seq "$times"); do "$@" || status=1; done
exit $status
