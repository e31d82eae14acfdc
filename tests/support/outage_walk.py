"""The length of an outage by brute force."""


def walk_outage(requests, first, last, paused):
    """Return the longest outage, second by second. requests: (start, end or None, outcome)."""
    # A pause does not count from the first request that begins in it to the end of the last.
    own = [(start, start if end is None else end) for start, end, _ in requests if start in paused]
    if own:
        paused = set(paused) - set(range(min(own)[0], max(end for _, end in own)))
    successes = [end for _, end, outcome in requests if outcome == "ok"]

    def find_next_success(start):
        return min(at for at in [last, *successes] if at >= start)

    requests = [
        (start, find_next_success(start) if end is None else end, outcome)
        for start, end, outcome in requests
        if first <= (start if end is None else end) and start <= last
    ]
    failures = [end for _, end, outcome in requests if outcome != "ok"]

    longest = current = 0
    for second in range(first, last):
        if second in successes:
            current = 0
        since = max([first - 1, *(at for at in successes if at <= second)])
        until = min([last, *(at for at in successes if at > second)])
        is_waiting = any(start <= second < end for start, end, _ in requests)
        is_between_failures = any(since < at <= second for at in failures) and any(
            second < at <= until for at in failures
        )
        current += (is_waiting or is_between_failures) and second not in paused
        longest = max(longest, current)
    return longest
