"""Formatting of durations for people."""

NS_PER_MS = 1_000_000
NS_PER_S = 1_000_000_000
MINUTE_S = 60
HOUR_S = 3600


def duration_text(ns: float) -> str:
    """Return a duration in a suitable unit: "0.25 ms", "3.1 ms", "5.01 s", "1 min 12 s"."""
    size = abs(ns)
    if size < NS_PER_S:
        return f"{_figures(ns / NS_PER_MS)} ms"
    if size < MINUTE_S * NS_PER_S:
        return f"{_figures(ns / NS_PER_S)} s"
    return _long(ns)


def moment_text(ns: float) -> str:
    """Return a time like `duration_text`, but with milliseconds: "12.301 s"."""
    size = abs(ns)
    if NS_PER_S <= size < MINUTE_S * NS_PER_S:
        return f"{ns / NS_PER_S:.3f}".rstrip("0").rstrip(".") + " s"
    if MINUTE_S * NS_PER_S <= size < HOUR_S * NS_PER_S:
        minutes, rest = divmod(size, MINUTE_S * NS_PER_S)
        sign = "-" if ns < 0 else ""
        return f"{sign}{minutes:.0f} min {rest / NS_PER_S:.3f} s"
    return duration_text(ns)


def span_text(earliest_ns: int, latest_ns: int) -> str:
    """Return the times between which something happened: "1.512 to 1.855 s", or "1.855 s"."""
    earliest, latest = (f"{ns / NS_PER_S:z.3f}" for ns in (earliest_ns, latest_ns))
    return f"{latest} s" if earliest == latest else f"{earliest} to {latest} s"


def clock_text(seconds: float) -> str:
    """Return a running time in a form of nearly constant width: "12.4 s", "3 min 05 s"."""
    if seconds < MINUTE_S:
        return f"{seconds:.1f} s"
    minutes, rest = divmod(int(seconds), MINUTE_S)
    if minutes < HOUR_S // MINUTE_S:
        return f"{minutes} min {rest:02d} s"
    return f"{minutes // 60} h {minutes % 60:02d} min"


def _figures(number: float) -> str:
    """Return about three significant figures, without exponent and trailing zeros."""
    size = abs(number)
    decimals = 0 if size >= 100 else 1 if size >= 10 else 2 if size >= 0.1 else 4
    text = f"{number:,.{decimals}f}"
    return text.rstrip("0").rstrip(".") if "." in text else text


def _long(ns: float) -> str:
    sign = "-" if ns < 0 else ""
    minutes, seconds = divmod(round(abs(ns) / NS_PER_S), MINUTE_S)
    if minutes < HOUR_S // MINUTE_S:
        return f"{sign}{minutes} min {seconds} s"
    return f"{sign}{minutes // 60} h {minutes % 60} min"
