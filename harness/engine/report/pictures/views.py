"""Two nodes' views of the membership side by side."""

import msgspec

from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import Cell, Picture, mark_cell, nodes_shown


class _Member(msgspec.Struct):
    status: str
    incarnation: int

    def __str__(self) -> str:
        return f"{self.status}, incarnation {self.incarnation}"


class _View(msgspec.Struct):
    node: str
    view: dict[str, _Member]


def views_picture(account: Account, anomaly: Anomaly, _: Glyphs) -> Picture | None:
    """Return what each view says of each member; of many members, those that differ."""
    if anomaly.name != "diverged-views":
        return None
    views = msgspec.convert(anomaly.evidence, list[_View])
    members = {name for observer in views for name in observer.view}
    listed = {
        name: [str(observer.view.get(name, "not listed")) for observer in views] for name in members
    }
    differing = {name for name, texts in listed.items() if len(set(texts)) > 1}
    rows = [
        [Cell(account.label(name))]
        + [mark_cell(text, is_wrong=name in differing) for text in listed[name]]
        + [mark_cell("differs" if name in differing else "", is_wrong=True)]
        for name in nodes_shown(members, differing)
    ]
    return Picture(
        headings=["member", *(f"{observer.node}'s view" for observer in views), ""],
        rows=rows,
        caption=f"and {len(members) - len(rows):,} more" if len(members) > len(rows) else "",
    )
