"""Plots latencies and rates of a run, for papers and notebooks."""

from pathlib import Path

import numpy as np

from splitbrain.core.errors import UsageError
from splitbrain.core.history import OUTCOMES
from splitbrain.core.run import RunResult
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.operation_text import OUTCOME_WORDS
from splitbrain.engine.report.output import writing

SIZE = (10.0, 5.0)
COLOURS = ("#2f74b8", "#8d97a8", "#e08f00")
FAULT_COLOUR = "#7559c9"
VECTOR_LIMIT = 20_000
"""With more points than this they are rasterised, since a vector file would be huge."""
BINS = 120


def write_plot(result: RunResult, target: Path) -> None:
    """Plot latencies above rates over time, with faults shaded, in the format of the file's suffix.

    Raises: UsageError without matplotlib, for an unsupported suffix, and if there is nothing to
    plot; StoreError when the file cannot be written.
    """
    try:
        from matplotlib.figure import Figure  # noqa: PLC0415 - an extra
    except ModuleNotFoundError as error:
        raise UsageError(f"plots need {error.name}: pip install 'splitbrain[plots]'") from error
    history = result.evidence.history
    if history is None or not history.end_ns.present.any() or not history.start_ns.any():
        raise UsageError(f"{result.path} has no times to plot")
    figure = Figure(figsize=SIZE, layout="constrained")
    latency_axes, rate_axes = figure.subplots(2, 1, sharex=True, height_ratios=(3, 1))
    origin_ns = result.evidence.origin_ns or 0
    starts_s = (history.start_ns - origin_ns) / 1e9

    # The axis is logarithmic, so no latency may be 0.
    latency_ms = np.maximum(history.end_ns.items - history.start_ns, 1) / 1e6
    edges = np.linspace(starts_s.min(), starts_s.max() + 1e-9, BINS + 1)
    stacked_rate = np.zeros(BINS)
    for code, outcome in enumerate(OUTCOMES):
        chosen = (history.outcome == code) & history.end_ns.present
        word = OUTCOME_WORDS[outcome]
        colour = COLOURS[code]
        latency_axes.plot(
            starts_s[chosen],
            latency_ms[chosen],
            ".",
            markersize=2,
            color=colour,
            label=word,
            rasterized=len(history) > VECTOR_LIMIT,
        )
        rate = np.histogram(starts_s[history.outcome == code], edges)[0] / np.diff(edges)
        rate_axes.stairs(stacked_rate + rate, edges, baseline=stacked_rate, fill=True, color=colour)
        stacked_rate += rate
    for fault in Account.of(result.evidence).faults:
        window = fault.window
        if window is not None:
            begin = (window.start_ns - origin_ns) / 1e9
            end = starts_s.max() if window.end_ns is None else (window.end_ns - origin_ns) / 1e9
            for axes in (latency_axes, rate_axes):
                axes.axvspan(begin, end, color=FAULT_COLOUR, alpha=0.12, linewidth=0)
            name = UNICODE.text(f"{fault.shown_kind} {fault.variant}", 30)
            latency_axes.text(
                begin, 1.01, name, transform=latency_axes.get_xaxis_transform(), fontsize=7
            )
    latency_axes.set(yscale="log", ylabel="latency in ms")
    latency_axes.legend(loc="upper right", markerscale=4, fontsize=8)
    rate_axes.set(ylabel="operations/s", xlabel="seconds")
    try:
        with writing(target):
            figure.savefig(target)
    except ValueError as error:
        raise UsageError(f"{target} cannot be a plot: {error}") from error
