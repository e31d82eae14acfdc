"""Which tests run when. Markers alone decide that, so a new test is in CI unless it says why not.

    tier              runs
    make test         what has none of the markers below, and `smoke` of the tests on hosts
    CI                also `thorough`, and all that needs hosts or machines
    make test-all     also `slow("why CI can do without it")`

`slow(reason, but=[ids])` keeps some cases of a test in CI. A control, which shows that a correct
system is not accused, stays in CI if it needs no hosts.
"""

from collections import defaultdict
from itertools import count

import pytest
from scaling import is_scaled

LEAST_WORDS = 4


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--quick",
        action="store_true",
        help="leave out tests marked thorough, and try a tenth of the examples and seeds",
    )
    parser.addoption(
        "--after-quick",
        action="store_true",
        help="run only the tests that --quick leaves out or shortens, with a third of the examples",
    )


@pytest.hookimpl(tryfirst=True)  # before -m selects by markers, and xdist reads its groups
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    has_all_cases = not config.getoption("lf", False) and all("::" not in it for it in config.args)
    if has_all_cases:
        _require_excepted_cases(items)
    cases = defaultdict(count)
    is_selected = {}
    for item in items:
        _read_slow_marks(item)
        _group_by_fixtures(item)
        is_selected[item] = _is_selected(item, next(cases[item.parent, item.originalname]))
    config.hook.pytest_deselected(items=[item for item in items if not is_selected[item]])
    items[:] = filter(is_selected.get, items)


def _require_excepted_cases(items: list[pytest.Item]) -> None:
    """Refuse a `but` that names no case, since a renamed case would leave CI unnoticed."""
    known = {item.nodeid for item in items}
    for item in items:
        test = item.nodeid.partition("[")[0]
        for mark in item.iter_markers("slow"):
            for case in mark.kwargs.get("but", ()):
                if f"{test}[{case}]" not in known:
                    raise pytest.UsageError(f"{test} has no case {case}")


def _read_slow_marks(item: pytest.Item) -> None:
    """Require the reason of each mark, and take the mark off the cases that it excepts."""
    for mark in [*item.iter_markers("slow")]:
        if len(mark.args) != 1 or len(mark.args[0].split()) < LEAST_WORDS:
            message = f'{item.nodeid}: write slow("why CI can do without it"), or mark it thorough'
            raise pytest.UsageError(message)
        if "but" in mark.kwargs and item.callspec.id in mark.kwargs["but"]:
            item.own_markers.remove(mark)
            item.add_marker("thorough")


def _group_by_fixtures(item: pytest.Item) -> None:
    """Keep the cases of a file with one worker if they share a fixture, such as a cluster."""
    definitions = item._fixtureinfo.name2fixturedefs.values()
    if any(it.scope in ("class", "module") for chain in definitions for it in chain):
        item.add_marker(pytest.mark.xdist_group(item.path.stem))


def _is_selected(item: pytest.Item, case: int) -> bool:
    """case: how many cases of the same test come before it."""
    is_quick = all(case < mark.kwargs.get("after", 0) for mark in item.iter_markers("thorough"))
    if any(map(item.get_closest_marker, ("embedded", "browser", "wheel"))):
        is_quick = is_quick and item.get_closest_marker("smoke") is not None
    if not is_quick:
        return not item.config.getoption("--quick")
    return not item.config.getoption("--after-quick") or is_scaled(item.path, item.originalname)
