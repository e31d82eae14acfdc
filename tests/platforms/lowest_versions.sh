#!/bin/sh
# Tests splitbrain with the lowest versions that pyproject.toml allows: `make test-lowest`.
# Arguments replace the tests that pytest runs.
set -eu
cd "$(dirname "$0")/../.."
lowest=build/lowest
python=$lowest/bin/python
uv() { .venv/bin/uv --quiet "$@"; }

uv venv --clear --python .venv/bin/python $lowest
# Versions without a wheel for this Python would take long to compile; nats-py has nothing to compile.
uv pip install --python $python --resolution lowest-direct --only-binary :all: --no-binary nats-py \
    --requirement pyproject.toml --extra databases --extra dask --extra excel --extra plots \
    --extra pytest --extra releases --extra web
uv pip freeze --python $python >$lowest/lowest.txt
uv pip install --python $python --constraint $lowest/lowest.txt \
    edn-format httpx hypothesis pytest-timeout selenium
# The same editable install as in .venv.
cp -r .venv/lib/*/site-packages/__editable__.splitbrain-* .venv/lib/*/site-packages/splitbrain-*.dist-info \
    $lowest/lib/*/site-packages

[ $# -gt 0 ] || set -- -m 'not slow and not wheel' tests/platforms tests/system_under_test/databases/test_data_types.py \
    tests/system_under_test/databases/test_release_sources.py tests/formats/test_tables.py tests/cli/web/test_server.py
exec $python -m splitbrain.cluster.embedded.user_namespace $python -m pytest -q --quick -p no:cacheprovider "$@"
