"""Compares the two judgements of each case, and words the result."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from compare_verdicts.cases import Case
from compare_verdicts.judgement import CRASHED, Judgement

EXPLANATION_WIDTH = 240


@dataclass(frozen=True)
class Comparison:
    """What the two commits made of a case."""

    case: Case
    old: Judgement
    new: Judgement

    @property
    def has_other_verdict(self) -> bool:
        """Whether the verdicts differ. Two crashes count, since they show no agreement."""
        return self.old.verdict != self.new.verdict or self.new.verdict == CRASHED

    @property
    def has_other_details(self) -> bool:
        """Whether the anomalies or rules differ. Those of an index's runs do so by chance."""
        is_same = (self.old.anomalies, self.old.rules) == (self.new.anomalies, self.new.rules)
        return not is_same and self.case.index is None

    def name_change(self) -> str:
        """Return the change in a few words, such as "valid -> invalid, better"."""
        if not self.has_other_verdict:
            return f"still {self.new.verdict}, with other anomalies or rules"
        change = f"{self.old.verdict} -> {self.new.verdict}"
        if not self.case.right_verdicts:
            return change
        was_right = self.old.verdict in self.case.right_verdicts
        if self.new.verdict in self.case.right_verdicts:
            return f"{change}, {'still right' if was_right else 'better'}"
        return f"{change}, {'worse' if was_right else 'still wrong'}"

    def describe(self) -> Iterator[str]:
        """Yield a heading, the input, and what differs."""
        yield f"{self.case.name}: {self.name_change()}"
        yield f"    input: {self.case.description}"
        if self.case.right_verdicts:
            yield f"    should give: {' or '.join(sorted(self.case.right_verdicts))}"
        yield from _describe_lists("anomalies", self.old.anomalies, self.new.anomalies)
        yield from _describe_lists("rules", self.old.rules, self.new.rules)
        for label, judgement in (("old", self.old), ("new", self.new)):
            if judgement.explanation and self.has_other_verdict:
                yield f"    {label}: {judgement.explanation[:EXPLANATION_WIDTH]}"


def _describe_lists(label: str, old: Sequence[str], new: Sequence[str]) -> Iterator[str]:
    removed = [f"-{name}" for name in old if name not in new]
    added = [f"+{name}" for name in new if name not in old]
    if removed or added:
        yield f"    {label}: {', '.join([*removed, *added])}"


def count_by_group(
    comparisons: Sequence[Comparison], differences: Sequence[Comparison]
) -> Iterator[str]:
    """Yield the new verdicts of each group, each kind of change in it, and then the totals."""
    for group in dict.fromkeys(comparison.case.group for comparison in comparisons):
        members = [comparison for comparison in comparisons if comparison.case.group == group]
        verdict_counts = Counter(member.new.verdict for member in members)
        counts = ", ".join(f"{count} {name}" for name, count in sorted(verdict_counts.items()))
        wrong_rows = [
            member.case.name
            for member in members
            if member.case.right_verdicts and member.new.verdict not in member.case.right_verdicts
        ]
        yield f"{group}: now {counts}" + (f"; wrong: {' '.join(wrong_rows)}" if wrong_rows else "")
        changes = Counter(
            difference.name_change() for difference in differences if difference.case.group == group
        )
        yield from (f"    {count} {change}" for change, count in changes.most_common())

    other_verdicts = sum(difference.has_other_verdict for difference in differences)
    yield (
        f"{len(differences)} of {len(comparisons)} cases differ, "
        f"{other_verdicts} of them in their verdict"
    )
