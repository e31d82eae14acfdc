"""Generates the ranges of a run's options in docs/reference/limits.md."""

from page_generators.markers import filled
from splitbrain.cli.run import run
from splitbrain.cli.settings import plan_flags
from splitbrain.core.run import LIMITS


def page() -> str:
    """Return the page, with a row for each range."""
    flag_of = {flag.field: flag.opts[0] for flag in plan_flags(run).values()}
    flags: dict[str, list[str]] = {}
    for field, (least, most) in LIMITS.items():
        unit = " s" if field.endswith("_s") else ""
        flags.setdefault(f"{least:g} to {most:,.0f}{unit}", []).append(f"`{flag_of[field]}`")
    rows = [f"| {', '.join(names)} | {bounds} |" for bounds, names in flags.items()]
    return filled(
        "reference/limits.md", ranges="\n".join(["| option | range |", "|---|---|", *rows])
    )
