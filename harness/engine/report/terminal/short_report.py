"""The default report of a run or a checked history, which fits on one screen.

From top to bottom it has the verdict, the reason in a sentence, the story and picture of one
anomaly (or else a timeline of the run), what was checked, warnings, and the next step.
`ShortReport.lines` says which of them matter most when rows are scarce. `full_report.py` has
everything that is left out here.
"""

from collections.abc import Iterator, Mapping, Sequence

from rich.text import Text

from splitbrain.core.history import OK_CODE
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status
from splitbrain.engine.report import headline
from splitbrain.engine.report.applied_rules import excuse_lines
from splitbrain.engine.report.builds import summarize_builds
from splitbrain.engine.report.checker_text import anomaly_counts
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.fault_text import fault_reasons
from splitbrain.engine.report.impact import describe_worst_fault
from splitbrain.engine.report.objectives import describe_objectives, read_objective_results
from splitbrain.engine.report.operation_text import counts_text
from splitbrain.engine.report.run_overview import RunOverview
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.subject import needed_faults
from splitbrain.engine.report.terminal.activity import activity_lines
from splitbrain.engine.report.terminal.checker_table import checker_marks
from splitbrain.engine.report.terminal.explained_anomaly import ExplainedAnomaly
from splitbrain.engine.report.terminal.screen import Part, Screen, add_gap, badge, command_lines
from splitbrain.engine.report.terminal.step_table import draw_last_steps
from splitbrain.engine.report.warnings import ranked_warnings

VALID_ROWS = 13
FAILING_ROWS = 31
"""The heights of reports, without the empty line above them. A valid one has more rows for its
worst fault, its objectives and its builds."""
OBJECTIVE_ROWS = 2
BUILD_ROWS = 4
USUAL_WIDTH = 80
"""A narrower terminal gets more rows, so that it shows as much."""


class ShortReport:
    """The parts of the report. Each method that takes `rows` draws one in at most that many.

    anomaly: the one to explain. remarks: what the caller knows about it, such as a hunt's counts.
    """

    def __init__(
        self,
        result: RunResult,
        screen: Screen,
        anomaly: Anomaly | None,
        remarks: Sequence[str] = (),
    ) -> None:
        self._result = result
        self._screen = screen
        self._glyphs = screen.glyphs
        self._anomaly = anomaly
        self._remarks = remarks
        self._account = Account.of(result.evidence)
        self._overview = RunOverview(result, self._account, anomaly, self._glyphs)

    def lines(
        self, commands: Mapping[str, str], rows: int | None = None, *, has_verdict: bool = True
    ) -> list[Text]:
        """Return the report, whose parts share the available rows.

        A `Part` is a function that draws one section in at most a given number of rows. `add_gap`
        returns the same part with an empty line above it.

        commands: what the user can run next, which is shown at the bottom.
        has_verdict: False if the caller has printed the verdict already.
        """
        screen = self._screen
        if rows is None:
            rows = self._choose_height()

        # A valid report is too short for empty lines around its reason.
        gap = [] if self._result.valid else [Text()]
        title = self._draw_title if has_verdict else self._draw_names
        reason = self._draw_reason if self._result.valid else add_gap(self._draw_reason)
        checks = add_gap(self._draw_checks)
        facts = self._draw_facts
        builds = self._draw_builds
        impact = self._draw_worst_fault
        objectives = self._draw_objectives
        warnings = self._draw_warnings
        notes = self._draw_notes
        advice = self._draw_advice
        details = self._draw_details

        # A claim is a part with the height to which it may grow. `share_rows` grants claims in this
        # order while rows remain: first a little of every part, and then more of each. So
        # (notes, 1) ... (notes, 3) gives the notes one row early, and two more if any are left.
        claims: list[tuple[Part, int]] = [(title, 2), (reason, 5), (checks, 3), (facts, 1)]
        claims += [(warnings, 3), (notes, 1), (objectives, OBJECTIVE_ROWS), (builds, BUILD_ROWS)]
        if self._anomaly is None:
            activity = add_gap(self._draw_activity)
            body = [activity]
            claims += [(impact, 1), (advice, 4), (notes, 3), (activity, 4), (warnings, 5)]
            claims += [(reason, 14), (checks, 4), (facts, 2), (warnings, 8), (notes, 5)]
            claims += [(activity, 9)]
        else:
            # The story tells the anomaly in words, and the picture draws its proof. The clues are
            # damaged files and unusual log lines.
            explained = self._explain(self._anomaly)
            story = add_gap(explained.story)
            picture = add_gap(explained.picture)
            clues = add_gap(explained.clues)
            body = [story, picture, clues]
            # Clues about damaged files get their rows early, since a truncated file is often the
            # cause of the anomaly.
            if damage_rows := explained.damage_rows():
                claims += [(story, 8), (clues, 1 + damage_rows), (picture, 10)]
            claims += [(story, 8), (picture, 7), (notes, 3), (story, 11), (reason, 7), (facts, 2)]
            claims += [(picture, 10), (notes, 7), (picture, 13), (clues, 5), (checks, 4)]
            claims += [(warnings, 5), (story, 15)]

        # Finally, each part may take whatever is still free.
        rest = [title, reason, warnings, notes, checks, facts, advice, *body, details, impact]
        claims += [(part, rows) for part in rest]

        # Rows for the commands are set aside before the parts get theirs. An error that ended the
        # run (`_draw_failure`) is printed in full, and does not count towards `rows`.
        footer = command_lines(commands)
        footer_gap = gap if footer else []
        drawn = screen.share_rows(rows - screen.height([*footer_gap, *footer]), claims)

        lines = [*drawn[title], *self._draw_failure()]
        display_order = [reason, *body, checks, objectives, builds, impact, facts]
        display_order += [warnings, notes, details]
        for part in display_order:
            lines += drawn[part]
        return [*lines, *footer_gap, *drawn[advice], *footer]

    def _choose_height(self) -> int:
        rows = FAILING_ROWS
        if self._result.valid:
            rows = VALID_ROWS + len(self._draw_worst_fault(1))
            rows += len(self._draw_objectives(OBJECTIVE_ROWS))
            rows += len(self._draw_builds(BUILD_ROWS))
        return max(rows, rows * USUAL_WIDTH // self._screen.width)

    def _explain(self, anomaly: Anomaly) -> ExplainedAnomaly:
        scene = Scene(self._account, self._glyphs, self._screen.text_width, run=self._result.path)
        return ExplainedAnomaly(anomaly, scene, self._screen)

    def _draw_title(self, rows: int) -> Sequence[Text]:
        """Draw the verdict, the explained anomaly with its count, and the names of the run."""
        counts = [
            Text(anomaly_counts(name, verdict, self._glyphs)[self._anomaly.name], "bold red")
            for name, verdict in self._result.verdicts.items()
            if self._anomaly is not None
            and any(anomaly is self._anomaly for anomaly in verdict.anomalies)
        ]
        label = badge(self._result.status).append(" ")
        return self._screen.flow(
            [*counts[:1], *self._name_items()], rows, between="  ", label=label
        )

    def _draw_names(self, rows: int) -> Sequence[Text]:
        return self._screen.flow(self._name_items(), rows, between="  ")

    def _name_items(self) -> Iterator[Text]:
        plan = self._result.plan
        glyphs = self._glyphs
        yield Text(glyphs.text(self._result.label, headline.LABEL_LIMIT), "bold")
        if plan is not None:
            yield Text(headline.names_text(plan, glyphs))
            if plan.bug is None:  # a planted bug sets many options that the user did not choose
                yield from map(Text, headline.chosen_settings(plan, glyphs))

    def _draw_failure(self) -> Sequence[Text]:
        """Return the error that ended the run. It is never shortened, since it ends with advice."""
        if self._result.failure is None:
            return ()
        text = headline.failure_text(self._result, self._glyphs)
        return [Text(), *self._screen.paragraph(text, len(text), style="bold red")]

    def _draw_reason(self, rows: int) -> Sequence[Text]:
        """Draw one reason for a valid run or an anomaly, and otherwise a list of all reasons."""
        reasons = self._overview.list_reasons()
        if self._anomaly is not None or self._result.valid:
            return self._screen.paragraph(reasons[0], rows)
        return self._screen.draw_list(reasons, rows, "reason", Text())

    def _draw_activity(self, rows: int) -> Sequence[Text]:
        """Draw the last steps of a test, or else the timeline of the run."""
        if self._account.script_steps:
            return draw_last_steps(self._account, self._screen, rows)
        return activity_lines(self._account, self._screen, rows)

    def _draw_checks(self, rows: int) -> Sequence[Text]:
        lines = self._screen.flow(checker_marks(self._overview.verdicts, self._glyphs), rows)
        for line in lines:
            line.rstrip()
        return lines

    def _draw_objectives(self, rows: int) -> Sequence[Text]:
        texts = describe_objectives(read_objective_results(self._overview.verdicts), self._glyphs)
        return self._screen.flow(map(Text, texts), rows, between="  ") if texts else ()

    def _draw_worst_fault(self, rows: int) -> Sequence[Text]:
        text = describe_worst_fault(self._account.impacts, self._glyphs)
        return () if text is None else self._screen.paragraph(text, rows)

    def _draw_builds(self, rows: int) -> Sequence[Text]:
        """Draw the builds that the nodes ran in turn. The story of an anomaly has those itself."""
        lines = summarize_builds(self._account, self._glyphs) if self._anomaly is None else []
        return self._screen.draw_list(lines, rows, "line", Text("builds  ", "dim"))

    def _draw_facts(self, rows: int) -> Sequence[Text]:
        """Draw short facts about the run, such as "5 embedded nodes"."""
        texts = self._overview.list_facts(self._screen.text_width)
        lines = self._screen.flow(map(Text, texts), rows, between=f" {self._glyphs.dot} ")
        for line in lines:
            line.stylize("dim")
        return lines

    def _draw_warnings(self, rows: int) -> Sequence[Text]:
        label = Text("warning: ", "bold yellow")
        # *Mistakes* are errors of the client that made the run unknown. Warnings that only follow
        # from them are left out.
        warnings = ranked_warnings(self._overview.without_mistakes)
        return self._screen.draw_list(warnings, rows, "warning", label)

    def _draw_notes(self, rows: int) -> Sequence[Text]:
        """Draw what a reader needs in order to judge the verdict, such as what was assumed."""
        result = self._result
        texts = [*self._remarks]
        if self._anomaly is not None:
            texts += [needed_faults(result, self._anomaly), headline.losses_text(result)]
            texts += [headline.INTERRUPTED] if result.interrupted else []
        texts += [headline.repetitions_text(result)]
        texts += [*map(headline.finding_text, result.known_findings), *result.notes]
        if result.valid:
            texts += self._checker_remarks()
        if not self._overview.client_mistakes:
            texts += headline.traceback_notes(result)
        return self._screen.draw_list([*filter(None, texts)], rows, "note", Text("note: ", "bold"))

    def _checker_remarks(self) -> Sequence[str]:
        """Return what checkers say about their verdicts, unless the report has it elsewhere."""
        result = self._result
        return [
            f"{name}: {reason}"
            for name, verdict in result.verdicts.items()
            # In an unknown run, `_draw_reason` shows why checkers were undecided.
            if verdict.status is not Status.UNKNOWN or result.status is not Status.UNKNOWN
            for reason in verdict.reasons
            if reason not in result.warnings
        ]

    def _draw_details(self, rows: int) -> Sequence[Text]:
        """Draw further notes, as far as they fit whole."""
        result = self._result
        history = self._result.evidence.history
        texts = [] if result.valid else [*self._checker_remarks()]
        is_unexplained = result.status is Status.UNKNOWN and not self._overview.client_mistakes
        if history and is_unexplained and (history.outcome != OK_CODE).any():
            texts.append(counts_text(history, self._glyphs))
        if self._anomaly is None:
            texts += [line.text for line in fault_reasons(self._account.faults, self._glyphs)]
            texts += [*excuse_lines(result), *headline.node_notes(result)]
        lines: list[Text] = []
        for text in texts:
            more = self._screen.paragraph(text, 3, label=Text("note: ", "bold"))
            if self._screen.height([*lines, *more]) <= rows:
                lines += more
        return lines

    def _draw_advice(self, rows: int) -> Sequence[Text]:
        """Draw advice on what to change so that an unknown run gets a verdict."""
        changes = self._overview.list_changes()
        return self._screen.draw_list(changes, rows, "hint", Text("help  ", "dim"))
