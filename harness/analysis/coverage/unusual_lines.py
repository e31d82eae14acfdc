"""Picks the few log lines of a failing run that are likeliest to show its cause.

Lines are compared by their *form*, a hash of the text without numbers, addresses and ids. So
"lost peer 3" and "lost peer 7" have the same form. `unusual_lines` has three steps:

1. Collect the *usual* forms: those of passing runs or, if there are none, those that this run
   logged before the suspected fault.
2. Group the other lines by form. Each group is a *candidate*, and any fault leaves dozens.
3. Score the candidates by their words, by how many failing runs have them, and by whether they lie
   in the *window* between the fault and the anomaly. Return the best.

Lines before the run's time zero, its *origin*, belong to the daemons' first start. `LogForms` keeps
their forms in `at_start`, apart from the `later` ones: "No configuration found" is normal at the
first start, but alarming after a restart. A banner such as "Starting version 3.5", however, is
normal at every start. If the usual logs include a restart, the banner is among their later forms,
and so is not reported. If they include none, banners cannot be recognised in that way. A line that
was also logged at the first start is then shown only if it says that data is absent.
"""

import re
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf

from splitbrain.analysis.coverage.behaviour import READ_LIMIT, masked
from splitbrain.analysis.log_text import readable
from splitbrain.analysis.node_time import LogLine, NodeTime, Span, log_lines
from splitbrain.analysis.teardown import teardown_start
from splitbrain.core.clues import Clue, LogForms, OtherRuns, Window
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.fault_history import fault_lives

SHOWN = 5
CALM_SHOWN = 3
"""How many of the shown lines may lack error words. Any failover has dozens of such lines."""
FORMS_LIMIT = 5_000
"""The most forms that are kept for one run. Lines that quote random text have a new form each."""
TEXT_LIMIT = 300
FIELDS_LIMIT = 100
"""The fields of a JSON log line are shown as long as the shown text stays within this length."""
SLACK_NS = 10**8
"""How far the time of a line may be off."""
COARSE_SLACK_NS = 10**9
"""How far the time of a line may be off if its log has only whole seconds."""
SIMILAR_SHARE = 0.6
"""If two lines have this share of their words in common, only the higher-scoring one is shown."""

_FATAL = re.compile(
    r"(?i)\b(?:panic|fatal|assert|segmentation|abort|corrupt|unexpected|invalid|inconsistent"
    r"|mismatch|checksum|truncat|discard|diverg|roll(?:ed|ing)? ?back)"
    r"|(?-i:\w(?:Error|Exception)\b)"
)
_ERROR = re.compile(
    r"(?i)\b(?:err(?:or)?\b|fail|cannot|can't|could not|unable|denied|no space|read-only file)"
)
_EXCEPTION = re.compile(r"\w(?:Error|Exception)(?:[:(]|, in )|\bpanic(?::| serving|ked at)")
_ABSENT = re.compile(r"(?i)\bno\b.{1,40}\b(?:found|exists)|not (?:found|exist)|\bmissing|\bempty")
_WARNING = re.compile(r"(?i)\b(?:warn|lost|ignor|skip|drop|stale|cancel|reject|conflict)")
_UNREACHABLE = re.compile(
    r"(?i)connection (?:refused|reset|closed|lost)|broken pipe|unreachable|no route|timed? ?out"
    r"|deadline exceeded|\bdial|\bEOF\b"
)
"""What every daemon says when a fault takes a peer away."""
_WORD = re.compile(r"[^\W\d_]{3,}")
_PYTHON_FRAME = re.compile(
    r'\s+File "(?:.*/)?(?P<file>.+)", line (?P<line>\d+), in (?P<function>\S+)'
)
_JAVA_FRAME = re.compile(r"\s+at (?P<method>\S+)")
_PART_OF_STACK = re.compile(
    r"\s|Traceback \(|goroutine \d|created by |\w* ?(?:stack|backtrace):$|[\w./*()\[\]-]+\(.*\)$"
)
_DEBUGGING = re.compile(r"\b(?:DEBUG|TRACE)\b")
_LONG_ID = re.compile(r"\b([0-9a-f]{8})[0-9a-f]{24,}\b")
_OUR_MARK = "splitbrain: "
"""Begins the agent's own log lines about exits. They are skipped, as reports show exits anyway."""
_ERROR_ALARM = 2.0
"""How alarming a plain error is. A line that is less alarming is called calm."""
_DIGITS = str.maketrans("", "", "0123456789")


@dataclass(frozen=True, slots=True)
class _Line:
    node: str
    form: int
    text: str
    span: Span | None
    """None unless it has a timestamp of its own."""
    earliest_ns: float
    latest_ns: float
    """An undated line was written between the dated ones around it."""
    slack_ns: int
    is_in_teardown: bool


@dataclass(slots=True, eq=False)
class _Candidate:
    """The lines of one unusual form."""

    lines: list[_Line] = field(default_factory=list)
    occurs_at_first_start: bool = False


def log_forms(evidence: Evidence) -> LogForms:
    """Return the forms of the lines in a run's logs."""
    if not evidence.logs:
        return LogForms()
    return _collect_forms(evidence, [*_read_lines(evidence)], inf)


def comparable(evidence: Evidence, others: OtherRuns) -> OtherRuns:
    """Return `others` if their stored forms can be compared with this run's; otherwise no runs.

    Another release of splitbrain may have computed different forms for the same lines. That is
    assumed if the runs with the same failure have no form at all in common with this run.
    """
    stored = others.failing.later
    is_outdated = stored and stored.keys().isdisjoint(line.form for line in _read_lines(evidence))
    return OtherRuns() if is_outdated else others


def unusual_lines(evidence: Evidence, window: Window, others: OtherRuns) -> Sequence[Clue]:
    """Return the most telling of the unusual lines, in order of time."""
    lines = [line for line in _read_lines(evidence) if not line.is_in_teardown]
    has_passing = others.passing.runs > 0
    usual = others.passing if has_passing else _collect_forms(evidence, lines, window.from_ns)
    origin_ns = evidence.origin_ns or 0

    candidates = _group_unusual_lines(lines, usual, origin_ns)
    candidates.sort(key=lambda candidate: _pick_example(candidate, window).latest_ns)
    scores = {candidate: _score(candidate, window, usual, others) for candidate in candidates}
    best = _select_best(scores)
    return [
        _make_clue(candidate, window, others.failing, origin_ns)
        for candidate in candidates
        if candidate in best
    ]


def _group_unusual_lines(
    lines: Sequence[_Line], usual: LogForms, origin_ns: int
) -> list[_Candidate]:
    """Return a candidate for each form that is not usual at the time of its lines."""
    by_form: dict[int, _Candidate] = {}
    for line in lines:
        is_at_start = line.latest_ns < origin_ns
        if line.form in usual.later or (is_at_start and line.form in usual.at_start):
            continue
        if line.form in by_form or len(by_form) < FORMS_LIMIT:
            candidate = by_form.setdefault(line.form, _Candidate())
            candidate.lines.append(line)
            candidate.occurs_at_first_start = line.form in usual.at_start
    return list(by_form.values())


def _select_best(scores: dict[_Candidate, float]) -> list[_Candidate]:
    """Return the candidates with the best scores, but few calm ones and no two that are similar.

    Among equal scores, the candidate that comes first in `scores` wins.
    """
    best: list[_Candidate] = []
    for candidate in sorted(scores, key=scores.__getitem__, reverse=True):
        if scores[candidate] <= 0 or len(best) == SHOWN:
            break
        if _is_calm(candidate) and sum(map(_is_calm, best)) == CALM_SHOWN:
            continue
        if not any(_are_similar(candidate, better) for better in best):
            best.append(candidate)
    return best


def find_exception(evidence: Evidence, window: Window) -> Clue | None:
    """Return the exception that was logged most often in a window.

    Exceptions are ignored if they also occur at the first start, or are about an unreachable peer.
    """
    origin_ns = evidence.origin_ns or 0
    lines = [line for line in _read_lines(evidence) if _EXCEPTION.search(line.text)]
    forms_at_start = {line.form for line in lines if line.latest_ns < origin_ns}

    candidates: dict[int, _Candidate] = {}
    for line in lines:
        is_usual = line.form in forms_at_start or _UNREACHABLE.search(line.text)
        if _is_within(line, window) and not is_usual and not line.is_in_teardown:
            candidates.setdefault(line.form, _Candidate()).lines.append(line)
    if not candidates:
        return None

    commonest = max(candidates.values(), key=lambda candidate: len(candidate.lines))
    return _make_clue(commonest, window, LogForms(), origin_ns)


def _collect_forms(evidence: Evidence, lines: Sequence[_Line], before_ns: float) -> LogForms:
    """Return the forms of the lines that were certainly written before a time."""
    origin_ns = evidence.origin_ns or 0

    # These dictionaries serve as ordered sets, so that the limit keeps the first forms.
    at_start = {line.form: 1 for line in lines if line.latest_ns < origin_ns}
    later = {
        line.form: 1 for line in lines if origin_ns <= line.latest_ns <= before_ns - line.slack_ns
    }
    has_restart = any(
        life.hit(Effect.ENDS_PROCESS) and (life.healed_ns or inf) < before_ns
        for life in fault_lives(evidence.faults)
    )
    return LogForms(
        runs=1,
        restarts=int(has_restart),
        at_start=frozenset([*at_start][:FORMS_LIMIT]),
        later=dict.fromkeys([*later][:FORMS_LIMIT], 1),
    )


def _read_lines(evidence: Evidence) -> Iterator[_Line]:
    time = NodeTime(evidence)
    for log in evidence.logs or ():
        yield from _read_log(log, time, evidence)


def _read_log(log: Log, time: NodeTime, evidence: Evidence) -> Sequence[_Line]:
    forms: dict[str, int] = {}  # most lines differ from earlier ones only in digits
    newest_first = []
    latest_ns = inf
    lines = [*log_lines(log, time)]
    end = teardown_start(log, lines, evidence)
    messages = [(line, False) for line in _fold_stack_traces(lines[:end])]
    messages += [(line, True) for line in _fold_stack_traces(lines[end:])]

    # Go backwards, since an undated line was written no later than the next dated one.
    for line, is_in_teardown in reversed(messages):
        if line.is_dated and line.time_ns is not None:
            latest_ns = line.time_ns
        key = line.text.translate(_DIGITS)
        if key not in forms:
            forms[key] = zlib.crc32(f"{log.daemon} {masked(line.text)}".encode(errors="replace"))
        earliest_ns = -inf if line.time_ns is None else line.time_ns
        slack_ns = COARSE_SLACK_NS if line.is_coarse else SLACK_NS
        form = forms[key]
        span = time.span(log.node, line) if line.is_dated else None
        newest_first.append(
            _Line(log.node, form, line.text, span, earliest_ns, latest_ns, slack_ns, is_in_teardown)
        )
    return newest_first[::-1]


def _fold_stack_traces(lines: Sequence[LogLine]) -> Iterator[LogLine]:
    """Yield the lines of a log without its stack traces.

    The innermost frame is appended to its exception, as in "KeyError: 7, in get (store.py:12)".
    """
    python_frame = ""  # Python prints the innermost frame before the exception, Java after it
    for line, following in zip(lines, [*lines[1:], None], strict=False):
        if not line.is_dated and _PART_OF_STACK.match(line.text):
            if frame := _PYTHON_FRAME.match(line.text):
                python_frame = f"{frame['function']} ({frame['file']}:{frame['line']})"
        elif line.text.strip() and not line.text.startswith(_OUR_MARK):
            java = following and _JAVA_FRAME.match(following.text)
            place = python_frame or (java["method"] if java else "")
            yield line._replace(text=f"{line.text}, in {place}") if place else line
            python_frame = ""


def _score(candidate: _Candidate, window: Window, usual: LogForms, others: OtherRuns) -> float:
    """Return how telling a form is; 0 or less if it is not worth showing.

    The weights are heuristic. Alarming words add up to 3, and a time in the window adds 2, or a
    little more on one of the window's nodes. A form loses up to 4 if other runs with the same
    failure lack it, since the cause should show in all of them.
    """
    line = _pick_example(candidate, window)
    alarm = _rate_alarm(line.text)
    if candidate.occurs_at_first_start and not (usual.restarts or _ABSENT.search(line.text)):
        return 0  # it may be part of a banner

    # Without a time and without passing runs, nothing shows that a line is unusual.
    has_no_time = line.earliest_ns == -inf and line.latest_ns == inf
    cannot_be_compared = has_no_time and not others.passing.runs
    says_little = len(_WORD.findall(line.text)) < 2 or any(
        pattern.search(line.text) for pattern in (_DEBUGGING, _UNREACHABLE)
    )
    if alarm < _ERROR_ALARM and (cannot_be_compared or says_little):
        return 0

    score = 1.0 + alarm
    if _is_within(line, window):
        score += 2.5 if line.node in window.nodes else 2.0
    else:
        score -= 2.0  # at other times only errors are worth showing
    if others.failing.runs > 1:
        failing_share = others.failing.later.get(line.form, 1) / others.failing.runs
        score -= 4.0 * (1 - failing_share)
    return score


def _rate_alarm(text: str) -> float:
    """Return how alarming the words of a line are.

    The first match wins. So a line about an unreachable peer, which any fault causes, gets 0 even
    if it says "error".
    """
    if _FATAL.search(text):
        return 3.0
    if _UNREACHABLE.search(text):
        return 0.0
    if _ABSENT.search(text):
        return 2.5
    if _ERROR.search(text):
        return _ERROR_ALARM
    return 1.0 if _WARNING.search(text) else 0.0


def _is_calm(candidate: _Candidate) -> bool:
    return _rate_alarm(candidate.lines[0].text) < _ERROR_ALARM


def _is_within(line: _Line, window: Window) -> bool:
    is_too_early = line.latest_ns < window.from_ns - line.slack_ns
    return not is_too_early and line.earliest_ns <= window.until_ns + line.slack_ns


def _pick_example(candidate: _Candidate, window: Window) -> _Line:
    """Return the first line of a form, if possible one between the fault and the anomaly."""
    return min(candidate.lines, key=lambda line: (not _is_within(line, window), line.earliest_ns))


def _are_similar(left: _Candidate, right: _Candidate) -> bool:
    left_words = set(_WORD.findall(left.lines[0].text))
    right_words = set(_WORD.findall(right.lines[0].text))
    return len(left_words & right_words) >= SIMILAR_SHARE * len(left_words | right_words)


def _make_clue(candidate: _Candidate, window: Window, failing: LogForms, origin_ns: int) -> Clue:
    line = _pick_example(candidate, window)
    other_nodes = sorted({other.node for other in candidate.lines} - {line.node})
    remarks = []
    if len(candidate.lines) > 1 + len(other_nodes):
        remarks.append(f"{len(candidate.lines):,} times")
    if candidate.occurs_at_first_start:
        remarks.append("otherwise only at the first start")
    if failing.runs > 1 and line.form in failing.later:
        remarks.append(f"in {failing.later[line.form]} of {failing.runs} failing runs")

    text = readable(line.text, FIELDS_LIMIT)[:READ_LIMIT]
    text = _LONG_ID.sub(r"\1...", text)[:TEXT_LIMIT]
    return Clue(
        time_ns=None if line.span is None else line.span.earliest_ns - origin_ns,
        latest_ns=None if line.span is None else line.span.latest_ns - origin_ns,
        nodes=(line.node, *other_nodes),
        text=text.encode(errors="backslashreplace").decode(),
        remark="; ".join(remarks),
    )
