"""Chooses the picture that shows an anomaly most directly."""

import msgspec

from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.causal import causal_picture
from splitbrain.engine.report.pictures.heartbeats import heartbeats_picture
from splitbrain.engine.report.pictures.outage import outage_picture
from splitbrain.engine.report.pictures.picture import Picture
from splitbrain.engine.report.pictures.quorum import read_picture, write_picture
from splitbrain.engine.report.pictures.raft_logs import logs_picture, read_logs_picture
from splitbrain.engine.report.pictures.raft_votes import votes_picture
from splitbrain.engine.report.pictures.replicas import (
    positions_picture,
    values_picture,
    versions_picture,
)
from splitbrain.engine.report.pictures.ring import ring_picture
from splitbrain.engine.report.pictures.subscriber import subscriber_picture
from splitbrain.engine.report.pictures.transfers import balance_picture, total_picture
from splitbrain.engine.report.pictures.unwritten_value import unwritten_value_picture
from splitbrain.engine.report.pictures.views import views_picture

_PICTURES = (
    unwritten_value_picture,
    total_picture,
    balance_picture,
    views_picture,
    votes_picture,
    logs_picture,
    read_logs_picture,
    subscriber_picture,
    causal_picture,
    write_picture,
    read_picture,
    ring_picture,
    heartbeats_picture,
    versions_picture,
    values_picture,
    positions_picture,
    outage_picture,
)
"""Each returns None for an anomaly that it cannot show."""


def picture_of(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return the picture of an anomaly; None if the timeline of its operations has to do."""
    for draw in _PICTURES:
        try:
            picture = draw(account, anomaly, glyphs)
        except msgspec.ValidationError:  # another system uses these events with other fields
            continue
        if picture is not None and picture.rows:
            return picture
    return None
