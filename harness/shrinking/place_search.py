"""Chooses the places at which the runs of a shrink pause threads.

The problem: a run has paused threads at a hundred places, and one of them is in the race. The
pause nearest the anomaly is a good guess, but often a wrong one. A thread that is paused while it
holds a lock lines others up, and these then meet in a race elsewhere. Such a place fails a run now
and then, while a place in the race fails it many times.

The method has two steps. `fewer_places` narrows the pauses to one place that fails at all. If that
gives few anomalies, `rival_places` tries each function as a whole, and then the lines of those
functions that gave more.

A place is a source line, whose name ends with " in FUNCTION", or a system call. The best place is
that of the smallest run that has failed so far. A rival is a set of places that may replace it.
"""

from collections.abc import Callable, Iterator, Sequence

Places = tuple[str, ...]

PLACES_TRIED_ALONE = 2
PLACES_TRIED_TOGETHER = (6, 24)
"""The sizes of the groups of likeliest places that are tried."""
FUNCTIONS_TRIED = 3
"""How many functions of the likeliest places are tried."""
LINES_TRIED_ALONE = 8
"""How many lines of one function are tried one by one."""
RIVAL_FUNCTIONS = 16
"""How many functions are tried as rivals."""
MANY_ANOMALIES = 4
"""If the best place gives this many anomalies in an average run, no rivals are tried."""
LEAST_RIVAL_ANOMALIES = 3
"""The fewest anomalies per run with which a rival can win. One or two may be luck."""


def fewer_places(likeliest: Sequence[str], earlier: Sequence[str], now: Places) -> Iterator[Places]:
    """Yield the sets of places that may fail too, the most promising first.

    earlier: the places of larger runs that have failed. now: those of the best run; () for all.
    """
    for place in likeliest[:PLACES_TRIED_ALONE]:
        yield (place,)
    functions = _by_function((*likeliest, *earlier))
    for lines in functions[:FUNCTIONS_TRIED]:
        yield (*sorted(lines),)
    for count in PLACES_TRIED_TOGETHER:
        yield (*likeliest[:count],)

    # Once the places have been narrowed down, try the lines of the likeliest function one by one.
    if now:
        for place in functions[0][:LINES_TRIED_ALONE]:
            yield (place,)


def rival_places(
    best: str, likeliest: Sequence[str], anomalies_at: Callable[[Places], float]
) -> Iterator[Places]:
    """Yield the sets of places that may give more anomalies than the best place.

    anomalies_at: how many an average run with these places has had; 0 before the first.
    """
    to_beat = anomalies_at((best,))
    if to_beat >= MANY_ANOMALIES:
        return
    functions = _by_function((best, *likeliest))[:RIVAL_FUNCTIONS]
    whole_functions = [(*sorted(lines),) for lines in functions]
    for function_places in sorted(whole_functions, key=anomalies_at, reverse=True):
        if anomalies_at(function_places) > max(1, to_beat):
            # The race is probably in this function. Try every line, since their ranking says little
            # about which one it is.
            yield from ((place,) for place in functions[whole_functions.index(function_places)])
    yield from whole_functions


def outdoes(anomalies: float, to_beat: float) -> bool:
    """Return whether a rival has given clearly more anomalies than the best place."""
    return anomalies >= max(LEAST_RIVAL_ANOMALIES, 2 * to_beat)


def _by_function(places: Sequence[str]) -> Sequence[Sequence[str]]:
    """Return the places of each function, in the given order. A system call stands alone."""
    functions: dict[str, list[str]] = {}
    for place in dict.fromkeys(places):
        functions.setdefault(place.rpartition(" in ")[2], []).append(place)
    return [*functions.values()]
