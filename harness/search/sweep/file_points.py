"""Surveys a recorded run: its points, and the distinct images that crashes there would leave.

A test makes thousands of calls, of which most are alike. A *point* is the first call of each sort
on files of one pattern, at one node and in one *stage*: a line of the test, between two of its
faults. A write that can be torn is a sort of its own. The first later call after an early reply is
a further point. It takes no number, since it may be missing from the next recording.

Many crashes leave the same files. Those are tried once, with the history of the last moment at
which that sort of crash would still leave them, since by then the most was acknowledged.
"""

import re
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

import msgspec
from msgspec import structs

from splitbrain import catalog
from splitbrain.core.crash_states import RECORDING_FILE, FileRecording, Layout
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence, from_journal
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.file_operations import OUTSIDE
from splitbrain.core.journal import Complete, Record
from splitbrain.core.meanings import Meanings
from splitbrain.core.roles import recorded_roles
from splitbrain.core.run import Plan
from splitbrain.core.script import read_history_resets
from splitbrain.engine.store.run_directory import RunDirectory, load_run
from splitbrain.engine.store.sweep_file import Point
from splitbrain.search.sweep.crash_images import Crash, CrashImages, Image
from splitbrain.search.sweep.crash_moments import Moment, list_moments
from splitbrain.search.sweep.early_replies import EarlyReplies, list_writes
from splitbrain.util.plurals import count_text

KIND = "files"
END = "end"
"""The name of the point after the last operation."""
POWER_CUTS = (Crash.DATA_LOST, Crash.NAMES_LOST)
Lines = Sequence[tuple[int, str]]
"""From which time on the test was at which line, in ascending order."""

_BEYOND_IMAGES = (
    *(Effect.REBOOTS, Effect.LOSES_ALL_DATA, Effect.DAMAGES_FILES, Effect.DENIES_WRITES),
    *(Effect.UPGRADES, Effect.CHANGES_CLOCKS, Effect.UNKNOWN),
)
"""After these, the system has other programs or other excuses than it would have on an image."""
DECLARE = "if the daemon keeps state there, add its folder to `data_dirs` or `rewritten_dirs`"
_ADVICE = {
    "io_uring": "configure the daemon to use plain system calls",
    "AIO": "configure the daemon to use plain system calls",
    "mmap": "let the test map less data",
    "another process": "let only the daemon change its files",
    OUTSIDE: DECLARE,
}
_NAMED_FILES = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class CrashAtPoint:
    """One sort of crash at one point."""

    crash: Crash
    point: Point
    moment: Moment
    last_moment: Moment
    """The last at which such a crash leaves the same files. The history is cut there."""
    images: tuple[Image, ...]
    """One for each record."""
    layout: Layout
    follows_early_reply: bool = False
    """Whether a write was acknowledged by then that no sync can have covered."""
    lacks: str | None = None
    """A file outside the images that was synced by then. Its absence may explain a failure."""

    @property
    def name(self) -> str:
        return f"{self.crash}@{self.point.name}"


@dataclass(kw_only=True)
class FileSurvey:
    """What a sweep needs to know about a recorded run."""

    plan: Plan
    recording: FileRecording
    journal: Sequence[Record]
    evidence: Evidence
    points: list[Point] = field(default_factory=list)
    moments: dict[str, Moment] = field(default_factory=dict)
    """By the name of the point."""
    crashes: list[CrashAtPoint] = field(default_factory=list)
    """Those with distinct images: first the kills, and then each further sort of crash."""
    all_crashes: dict[str, CrashAtPoint] = field(default_factory=dict)
    """By name, also those that leave the same as another."""
    not_swept: list[str] = field(default_factory=list)
    gaps: dict[str, str] = field(default_factory=dict)
    """As in `Survey`."""
    models: Sequence[CrashImages] = ()
    """One for each record."""

    def follows_early_reply(self, moment: Moment) -> bool:
        """Return whether a system that promises durability has replied before its sync."""
        return self.recording.survives_power_cut and self._early_replies.is_unsynced_at(
            moment.at_ns
        )

    @cached_property
    def _early_replies(self) -> EarlyReplies:
        return EarlyReplies(self.recording.records, self._writes_ns)

    @cached_property
    def _writes_ns(self) -> list[tuple[int, int]]:
        return list_writes(self.journal, Meanings.of(self.evidence.facts))

    def has_data_at(self, at_ns: int) -> bool:
        """Return whether the history of a time, after the setup, has an acknowledged write."""
        resets_ns = [it for it in read_history_resets(self.evidence.facts) if it < at_ns]
        begin_ns = max([self.evidence.phase_start_ns("main") or 0, *resets_ns])
        return any(begin_ns < begun and replied < at_ns for begun, replied in self._writes_ns)

    def name_point(self, moment: Moment, armed_ns: int) -> str | None:
        """Return the call of a moment as a trap counts it, from its arming. The end has none."""
        if (point := moment.point) is None:
            return None
        record = next(it for it in self.recording.records if it.node == moment.node)
        earlier = (it.point for it in record.operations if it.at_ns < armed_ns and it.point)
        count = sum(replace(it, nth=point.nth) == point for it in earlier)
        return str(replace(point, nth=point.nth - count))

    @property
    def history_begins_ns(self) -> int:
        """Crashes before this time can only be checked for their start."""
        main_ns = self.evidence.phase_start_ns("main") if self.recording.has_setup else None
        return max([main_ns or 0, *read_history_resets(self.evidence.facts)])


def survey_files(
    run: Path, lines: Lines = (), span_ns: tuple[int, int] | None = None, *, only_own: bool = False
) -> FileSurvey:
    """Survey a stored run whose plan had `records_files`.

    span_ns: the only time to crash in.
    only_own: whether the roles that run an included system have no points.
    """
    stored = load_run(run)
    assert stored.plan is not None
    journal = RunDirectory(run).read_journal()
    recording = FileRecording(problem="the run has ended early", is_lost=True)
    if (run / RECORDING_FILE).exists():
        recording = msgspec.msgpack.decode((run / RECORDING_FILE).read_bytes(), type=FileRecording)
    evidence = replace(from_journal(journal), facts=stored.evidence.facts)
    survey = FileSurvey(plan=stored.plan, recording=recording, journal=journal, evidence=evidence)
    if recording.is_lost:
        survey.gaps["files"] = f"no file operation was recorded: {recording.problem}"
    elif recording.problem is not None:
        survey.not_swept.append(f"file operations: {recording.problem}")
    else:
        included = _list_included(survey) if only_own else {}
        systems = sorted({*included.values()})
        survey.not_swept += [f"the files of {name} itself: select files" for name in systems]
        moments = [it for it in _select_moments(survey, span_ns) if it.node not in included]
        if any(moment.operation for moment in moments):
            survey.models = [CrashImages(record) for record in recording.records]
            _find_points(survey, moments, lines)
            _find_crashes(survey, moments)
        _note_unseen(survey, span_ns, () if survey.points else included)
        survey.not_swept += _list_omissions(survey)
    return survey


def _list_included(survey: FileSurvey) -> dict[str, str]:
    """Return by node the included system that it runs."""
    return {
        node: role.system
        for role in recorded_roles(survey.evidence.facts).values()
        if role.system is not None and catalog.is_builtin("system", role.system)
        for node in role.nodes
    }


def _select_moments(survey: FileSurvey, span_ns: tuple[int, int] | None) -> Iterator[Moment]:
    begin_ns, end_ns = span_ns or (0, None)
    for life in fault_lives(survey.evidence.faults):
        if life.hit(*_BEYOND_IMAGES) and life.begun_ns and life.begun_ns < (end_ns or 1 << 63):
            end_ns = life.begun_ns
            survey.not_swept.append(f"file operations after the fault {life.id}")
    has_left_out = False
    records = survey.recording.records
    moments = [*list_moments(records)]
    point_count = sum(it.point is not None for record in records for it in record.operations)
    if len(moments) <= point_count and not any(record.first_gap for record in records):
        calls = count_text(point_count + 1 - len(moments), "file operation")
        survey.not_swept.append(f"{calls} at which the files of another node are not known")
    for moment in moments:
        if begin_ns <= moment.at_ns <= (end_ns or moment.at_ns):
            if _get_layout(survey, moment).is_restorable:
                yield moment
            else:
                has_left_out = True
    if has_left_out:
        survey.not_swept.append(
            "file operations while the test keeps needed nodes stopped, or after a large put()"
        )


def _get_layout(survey: FileSurvey, moment: Moment) -> Layout:
    layouts = survey.recording.layouts
    layout = layouts[max(0, bisect_right(layouts, moment.at_ns, key=lambda it: it.at_ns) - 1)]
    is_set_up = layout.is_set_up and moment.at_ns > (survey.evidence.phase_start_ns("setup") or 0)
    return structs.replace(layout, at_ns=0, is_set_up=is_set_up)


def _find_points(survey: FileSurvey, moments: Sequence[Moment], lines: Lines) -> None:
    lives = fault_lives(survey.evidence.faults)
    changes_ns = sorted(filter(None, (ns for it in lives for ns in (it.begun_ns, it.healed_ns))))
    changes_ns = sorted([*changes_ns, survey.evidence.phase_start_ns("main") or 0])
    alike: dict[tuple[str, *tuple[Hashable, ...]], list[Moment]] = {}
    for moment in moments:
        position = bisect_right(lines, moment.at_ns, key=lambda it: it[0])
        line = lines[position - 1][1] if position else ""
        stage = bisect_left(changes_ns, moment.at_ns)
        can_tear = _make_images(survey, moment, Crash.TORN_WRITE) is not None
        call = moment.point and (moment.point.daemon, moment.point.call, moment.point.files)
        alike.setdefault((line, moment.node, call, can_tear, stage), []).append(moment)

    numbers: Counter[str] = Counter()
    for (line, *_), group in alike.items():
        first = group[0]
        name, text = END, "the end of the test"
        if (call := first.point) is not None:
            text = f"{call.call} {call.files}"
            # Selections use these characters. The tracer writes * for a number.
            name = re.sub(r"[,#@\s]", "_", f"{first.node}/{call.call}/{call.files}")
            name = name.replace("*", "N").removesuffix("/.")
            numbers[name] += 1
            name += f"/{numbers[name]}"
        source = first.node or survey.recording.records[0].node
        point = Point(kind=KIND, name=name, text=text, source=source, line=line if call else "")
        early = next(filter(survey.follows_early_reply, group[1:]), None)
        survey.points.append(structs.replace(point, count=len(group) - (early is not None)))
        survey.moments[name] = first
        if early is not None:
            survey.points.append(structs.replace(point, name=f"{name}-early"))
            survey.moments[f"{name}-early"] = early


def _make_images(survey: FileSurvey, moment: Moment, crash: Crash) -> tuple[Image, ...] | None:
    """Return the image of each node; None if no write can be torn at this moment."""
    records, images = survey.recording.records, []
    for record, model, count in zip(records, survey.models, moment.counts, strict=True):
        is_only_killed = crash is Crash.TORN_WRITE and moment.node not in (record.node, "")
        if (image := model.at(count, Crash.KILL if is_only_killed else crash)) is None:
            return None
        images.append(image)
    return tuple(images)


def _find_crashes(survey: FileSurvey, moments: Sequence[Moment]) -> None:
    def identify(images: Sequence[Image], moment: Moment) -> Hashable:
        layout = msgspec.json.encode(_get_layout(survey, moment))
        has_history = moment.at_ns > history_begins_ns
        return (*(image.digest for image in images), layout, has_history)

    history_begins_ns = survey.history_begins_ns
    replies_ns = sorted(it.time_ns for it in survey.journal if isinstance(it, Complete))
    unseen = [it for record in survey.recording.records for it in record.unseen]
    outside = [it for it in unseen if it.way == OUTSIDE]
    tried: set[Hashable] = set()
    for crash in Crash:
        if crash in POWER_CUTS and not survey.recording.survives_power_cut:
            continue
        last_moments = {
            identify(images, moment): (moment, images)
            for moment in moments
            if (images := _make_images(survey, moment, crash)) is not None
        }
        for point in survey.points:
            moment = survey.moments[point.name]
            if (images := _make_images(survey, moment, crash)) is None:
                continue
            identity = identify(images, moment)
            last, images = last_moments[identity]  # whose times fit its history
            layout = _get_layout(survey, moment)
            found = CrashAtPoint(
                crash=crash,
                point=point,
                moment=moment,
                last_moment=last,
                images=images,
                layout=layout,
                follows_early_reply=survey.follows_early_reply(last),
                lacks=next((it.path for it in outside if it.at_ns < last.at_ns), None),
            )
            survey.all_crashes[found.name] = found
            if (case := (identity, bisect_left(replies_ns, last.at_ns))) not in tried:
                tried.add(case)
                survey.crashes.append(found)


def _note_unseen(
    survey: FileSurvey, span_ns: tuple[int, int] | None, spared: Collection[str]
) -> None:
    """Name the writes that are no points. They are a gap if they hide some of the test's."""
    begin_ns, end_ns = span_ns or (survey.evidence.phase_start_ns("main") or 0, 1 << 63)
    lines: dict[str, str] = {}
    for record in survey.recording.records:
        for it in () if record.node in spared else record.unseen:
            text = f"writes through {it.way}" + (f", as to {it.path}" if it.path else "")
            if not it.is_made_up_for:
                text += ", and all file operations after the first of them"
            is_hiding = not it.is_made_up_for or (it.way == OUTSIDE and it.at_ns > begin_ns)
            if is_hiding and it.at_ns < end_ns:
                advice = _ADVICE.get(it.way, "run the test without what causes them")
                name = "outside" if it.way == OUTSIDE else "-".join(it.way.split()[:3])
                survey.gaps[f"{record.node}/{name}"] = f"the record lacks {text}; {advice}"
            else:
                lines.setdefault(it.way, text)
    survey.not_swept += lines.values()


def _list_omissions(survey: FileSurvey) -> Iterator[str]:
    recording = survey.recording
    if not survey.points:
        return
    if not recording.survives_power_cut:
        yield "power cuts, since the system promises no durability against them"
    written = [
        it.point.files for it in survey.moments.values() if it.point and it.point.call == "write"
    ]
    torn = {it.point.text for it in survey.all_crashes.values() if it.crash is Crash.TORN_WRITE}
    if whole := [it for it in dict.fromkeys(reversed(written)) if f"write {it}" not in torn]:
        files = ", ".join(whole[:_NAMED_FILES]) + (", …" if whole[_NAMED_FILES:] else "")
        yield f"torn writes to {files}, since none crosses a page of 4 KiB: write more"
    if later := sum(point.count - 1 for point in survey.points):
        yield f"{count_text(later, 'file operation')} like an earlier one at the same line"
