"""Keeps passwords out of the names of messages, which people put into marks and commit."""

import re
from collections.abc import Sequence

from splitbrain.cluster.agent.network.conversation import ABSENT, list_words
from splitbrain.core.tcp_messages import Recording
from splitbrain.util.masking import (
    add_secrets,
    find_spellings,
    get_secrets,
    get_spellings,
    is_distinct,
    mask_spans,
)
from splitbrain.util.passwords import find_secrets, find_secrets_in_message

_LEAST_LENGTH = 3
"""A shorter word names no point anyway."""


def learn_from_messages(recordings: Sequence[Recording]) -> None:
    """Learn the secrets that every recording has. Others are made anew for each run, or data."""

    def collect(recording: Recording) -> set[str]:
        found = set()
        for text in {message.text for message in recording.messages}:
            secrets = [text[begin:end] for begin, end in find_secrets(text)]
            found.update(secrets[-1:] if "AUTH" in text else secrets)  # not the user before it
        return found

    add_secrets(set.intersection(*map(collect, recordings)))


def list_public_words(text: str) -> list[str]:
    """Return the words of a message that are no part of a secret."""
    spans = [*find_secrets_in_message(text), *find_spellings(text)]
    words = list_words(mask_spans(text, spans))
    # A password such as "postgres" has other uses, but not when a message says nothing else.
    long_words = [word for word in words if len(word) >= _LEAST_LENGTH]
    return [] if len(long_words) == 1 and long_words[0] in get_secrets() else words


def is_named_by_secret(trial: str) -> bool:
    """Return whether the name of a trial has a secret, or a word that must come from one."""
    words = list_words(trial.split("/", 2)[-1].replace(ABSENT, ""))
    after_login = re.findall(r"\bAUTH(?:\.default)?\.(\w+)", trial)
    return any(spelling in trial for spelling in get_spellings()) or any(
        word in after_login or (is_distinct(word) and word in words)
        for secret in get_secrets()
        for word in list_words(secret)
    )
