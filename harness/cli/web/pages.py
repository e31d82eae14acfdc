"""Renders the store's table, the page of a run, and the comparison of two runs.

The server calls the slow ones in separate processes, so that a page that crashes or runs out of
memory does not end the server.
"""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from splitbrain.core.history import OUTCOMES
from splitbrain.core.run import RunResult
from splitbrain.engine.report.checker_text import FIGURE_TABLES, FigureTable, checker_lines
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import verdict_reasons
from splitbrain.engine.report.html import asset, html
from splitbrain.engine.report.operation_text import OUTCOME_WORDS
from splitbrain.engine.report.page.document import page
from splitbrain.engine.store.run_directory import plan_to_value
from splitbrain.formats.checking.check import show_path, watch_path
from splitbrain.util.masking import mask_options

VALUE_LIMIT = 200
STYLE = asset("splitbrain.engine.report.page", "style.css", "store.css")


def store_page() -> str:
    """Return the page with the store's table, which its script fills."""
    template = asset(__package__, "assets/store.html")
    script = asset(__package__, "assets/store.js")
    return html(template, style=STYLE, script=script, asks_server=True)


def run_page(path: Path, is_running: bool) -> str:
    """Return the page of a run. Raises: UsageError for one that cannot be read."""
    result = watch_path(path) if is_running else show_path(path)
    return page(result, is_running=is_running)


def comparison_page(left: Path, right: Path) -> str:
    """Return a comparison of two runs, with differences marked. Raises: UsageError."""
    results = [show_path(left), show_path(right)]
    sections = [
        ("checkers", _rows(*(dict(_checkers(result)) for result in results))),
        ("plan", _rows(*map(_plan, results))),
        ("operations", _rows(*map(_counts, results))),
        *(
            (f"{table.name}, {table.about}", _rows(*(_figures(table, r) for r in results)))
            for table in FIGURE_TABLES
        ),
    ]
    heads = [
        {
            "address": f"/runs/{path.parent.name}/{path.name}",
            "name": UNICODE.text(f"{path.parent.name}/{path.name}"),
            "status": result.status.value,
            "reasons": [reason.text for reason in verdict_reasons(result, UNICODE)],
        }
        for path, result in zip((left, right), results, strict=True)
    ]
    return html(
        asset(__package__, "assets/comparison.html"),
        style=STYLE,
        heads=heads,
        sections=[(name, rows) for name, rows in sections if rows],
    )


def _rows(
    left: Mapping[str, str], right: Mapping[str, str]
) -> Sequence[tuple[str, str, str, bool]]:
    """Combine two tables: name, both values, and whether they differ."""
    names = dict.fromkeys([*left, *right])
    pairs = ((name, left.get(name, ""), right.get(name, "")) for name in names)
    return [
        (name, left_value, right_value, left_value != right_value)
        for name, left_value, right_value in pairs
    ]


def _plan(result: RunResult) -> Mapping[str, str]:
    value = {} if result.plan is None else plan_to_value(result.plan)
    assert isinstance(value, dict)
    return {
        name.replace("_", " "): UNICODE.value(item, VALUE_LIMIT)
        for name, item in mask_options(value).items()
        if item not in (None, [], {})
    }


def _counts(result: RunResult) -> Mapping[str, str]:
    history = result.evidence.history
    if history is None:
        return {}
    outcomes = history.outcome.tolist()
    return {"all": f"{len(history):,}"} | {
        OUTCOME_WORDS[outcome]: f"{outcomes.count(code):,}" for code, outcome in enumerate(OUTCOMES)
    }


def _checkers(result: RunResult) -> Iterator[tuple[str, str]]:
    for name, verdict in result.verdicts.items():
        lines = checker_lines(name, verdict, UNICODE)
        word = [verdict.status.value] if verdict.judges else []
        yield UNICODE.text(name, 40), "; ".join([*word, *lines])


def _figures(table: FigureTable, result: RunResult) -> Mapping[str, str]:
    return {
        f"{name} {column}": cell
        for name, *cells in table.rows(result.verdicts, UNICODE)
        for column, cell in zip(table.columns, cells, strict=True)
    }
