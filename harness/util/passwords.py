"""Recognises passwords and other secrets by their shape: by a name before them, or in a URL.

The problem: "token" and "key" are everyday words of databases, and logs say "password" in prose.

The method: a *strong* name, such as `password` or `API_TOKEN`, makes any value a secret. A *weak*
one, such as `token`, does so only if the value is long and is neither a number nor a path. A mere
space links a value only to an option, or to one of a few commands.

This module has no state. `masking.py` also remembers the values that were found.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import accumulate

type Span = tuple[int, int]

_LINK = r"""[\\"' \t=:,]"""
CLUES = tuple(
    re.compile(pattern.encode())
    for pattern in (
        *(f"{name}{_LINK}" for name in ("pwd?", "secret", "token", "credentials?", "cookie")),
        rf"pass(?:word|wd|phrase)?{_LINK}",
        rf"auth(?:orization)?{_LINK}",
        rf"""key(?:(?<![\s"'/]key){_LINK}|-----)""",
        *(r"://[^/\s:@]{0,200}:[^/\s]{1,2000}@", r"@tcp\(", "identified ", " -(?:[pau]|-user)"),
    )
)
"""In lower case, a text with any of the shapes has one of these. Each begins with a literal, and so
is much quicker to search for than one pattern for all."""

_STRONG_NAME = re.compile(
    r"(?:(?i:pass(?:word|wd|phrase)|[_.-]pwd?|secret|(?:require|store|key|ssh|pg)pass|masterauth"
    r"|(?:auth|root|user|admin|db|default|sentinel)[_.-]pass|rediscli_auth|^pwd(?-i:(?<!PWD))"
    r"|(?:api|access|secret|private|encryption|signing|license)[_.-]?key"
    r"|(?:api|auth|access|refresh|bearer|session|--)[_.-]?token|^--pass|erlang_cookie)"
    r"|_PASS|_TOKEN)$"
)
_WEAK_NAME = re.compile(r"(?:(?i:(?<![a-z])pass|token|credentials?)|[A-Z\d]_KEY|_AUTH)$")
_HARMLESS_NAME = re.compile(
    r"(?i)(?:(?<![a-z])(?:no|ask|skip|empty|has|use)[_.-]?pass(?:word)?|proxy_pass"
    r"|(?:cluster|fencing|initial|page|lock)[_.-]?token"
    r"|(?:public|primary|foreign|partition|routing|shard|sort|cache|lock|queue|row)_key)$"
)
_NO_SECRET = re.compile(
    r"(?i:yes|no|true|false|on|off|null|none|nil)|\*+|\?|%s|\$\d+|\$[A-Z_]+|<\w+>|\$?\{.*|#\d+"
    r"|[A-Za-z_][\w.]*[(\[](?:.*[)\]])?"
)
"""A switch, a mask, or what stands for a value in a script, in SQL or in Python."""
_PATH = re.compile(r"[~.]{0,2}/[a-z\d_/-]+|[\w~./-]*/[\w.-]*\.\w{1,8}|[\w.-]+\.(?:pem|key|json)")
_PROSE = re.compile(
    r"(?i)fail\w*|error|required|command|called|ok|is|was|not|for|from|with|and|or|to|after|default"
)
_LEAST_WEAK_LENGTH = 6
_LARGEST_NUMBER = 10**100

_VALUE = r"""(?:b?\\?"([^"\n]+?)\\?"|b?\\?'([^'\n]+?)\\?'|([^\s"'&;\\]{1,8192}))"""
_LENGTH = r"(?:\$\d+(?:\s|\\[rn])+)?"
"""Redis's protocol has the length of each word before it."""
_NEXT_WORD = rf"""(?:[,"']| (?! )|\\[rn"']|(?<=[ ,])b(?=["']))+{_LENGTH}([^\s"',\\*][^\s"',\\]*)"""

_NAME_END = re.compile(
    r"(?i)(?:pass(?:word|wd|phrase)?|pwd?|secret|token|credentials?|key|auth|cookie)"
    rf"""(?=(\\?["'])?([ \t]*[=:,][ \t]*|[ \t]+){_VALUE})"""
)
_NAME = re.compile(r"[\w.-]*$")
_SETTING = re.compile(r"(?i)requirepass|masterauth|auth-pass|sentinel-pass|insecure-password")
_ASSIGNMENT = re.compile(r"(-[\w.-]+|[A-Z][A-Z\d_]*)=(.+)", re.DOTALL)
_BREAK = re.compile(r"""[\s"'&;|\\]""")
_COMMAND = r"[^\n|;&]{0,500}?"
_SHAPES = tuple(
    (clue, re.compile(pattern))
    for clue, pattern in (
        ("://", r"://[^/\s:@]{0,200}:([^/\s]{1,2000})@"),
        ("@tcp(", r"\w:([^\s:/]{1,200})@tcp\("),
        ("authorization", r"""(?i)authorization[\\"']*[:=,][ \\"']*(?:[a-z]+ )?([\w.~+/=-]{8,})"""),
        ("identified", rf"(?i)identified (?:with \w+ )?by (?=[\\'\"]){_VALUE}"),
        ("private key", r"-----BEGIN [A-Z ]*PRIVATE KEY-----\s++([^-]*[^-\s])\s*+-----END"),
        (" -p", rf"\b(?:mysql|mariadb)[\w-]*{_COMMAND} -p{_VALUE}"),
        (" -p", rf"\b(?:sshpass|mongo(?:sh|dump|restore)?|cqlsh)\b{_COMMAND} -p ?{_VALUE}"),
        (" -a", rf"\b(?:redis|valkey|keydb)-(?:cli|benchmark)\b{_COMMAND} -a {_VALUE}"),
        ("-u", rf"""\b(?:curl|etcdctl)\b{_COMMAND} (?:-u|--user)[ =]["']?[\w.@-]+:{_VALUE}"""),
    )
)
"""Each with a part that it cannot match without. The one group that matches is the secret."""
_LOGIN = re.compile(
    rf"""(?:(?:(?<![\w-])|(?<=\\n))AUTH|(?<=\$4 )auth){_NEXT_WORD}(?:(?=(?:{_NEXT_WORD})))?"""
)
_IN_MESSAGE = re.compile(rf"(?i)(?:pass(?:word|wd)|requirepass|masterauth|^auth){_NEXT_WORD}")


def has_clue(text: str) -> bool:
    """Return False if a text certainly has none of the shapes."""
    lowered = text.encode(errors="replace").lower()
    return any(clue.search(lowered) for clue in CLUES)


def find_secrets(text: str) -> list[Span]:
    """Return where a text has secrets. The spans are in no order, and may overlap."""
    if not has_clue(text):
        return []
    lowered = text.lower()
    spans = [*_find_after_names(text)]
    for clue, shape in _SHAPES:
        if clue in lowered:
            spans += [found.span(found.lastindex or 0) for found in shape.finditer(text)]
    if "auth" in lowered:
        spans += _find_in_logins(text)
    return [(begin, end) for begin, end in spans if not _NO_SECRET.fullmatch(text, begin, end)]


def find_secrets_in_message(text: str) -> list[Span]:
    """Like `find_secrets`, for the words of a protocol, which needs no "=" after a name."""
    named = (found for found in _IN_MESSAGE.finditer(text) if not _PROSE.fullmatch(found[1]))
    return [*find_secrets(text), *(found.span(1) for found in named)]


def find_secrets_in_value(value: object, name: str = "") -> list[Span]:
    """Return where the text of a string or a number has secrets. name: that of its option."""
    text = _get_text(value)
    if is_secret(name, text):
        return [(0, len(text))]
    # One argument may have spaces and quotes, which would end a value within a longer text.
    found = _ASSIGNMENT.fullmatch(text)
    if found and is_secret(found[1], found[2]) and (text.startswith("-") or " " not in text):
        return [found.span(2)]
    return find_secrets(text)


def find_secrets_in_items(items: Sequence[object]) -> list[list[Span]]:
    """Return the spans of each item of a list, which may be the words of a command."""
    texts = [*map(_get_text, items)]
    spans = [*map(find_secrets_in_value, texts)]
    words = [_BREAK.sub("_", text) or "\n" for text in texts]
    starts = [0, *accumulate(len(word) + 1 for word in words)]
    begins = {begin for begin, _ in find_secrets(" ".join(words))}
    for index, text in enumerate(texts if begins else ()):
        if not spans[index]:
            # Only the words around it can tell: "--password X", "-pX", "--user name:X".
            offsets = (0, 2, text.find(":") + 1)
            found = [at for at in offsets if at < len(text) and starts[index] + at in begins]
            spans[index] = [(at, len(text)) for at in found[:1]]
    return spans


def is_secret(name: str, value: str) -> bool:
    """Return whether the whole value of an option or a variable is a secret."""
    if not name or not value:
        return False
    is_strong = _STRONG_NAME.search(name) is not None
    if not (is_strong or _WEAK_NAME.search(name)):
        return False
    if _HARMLESS_NAME.search(name) or _NO_SECRET.fullmatch(value):
        return False
    if _PATH.fullmatch(value):  # the file that has the secret
        return name.lower().endswith("password")
    is_number = value.lstrip("-").replace(".", "").isdigit()
    return is_strong or (len(value) >= _LEAST_WEAK_LENGTH and not is_number and " " not in value)


def join_spans(spans: Sequence[Span]) -> list[Span]:
    """Return the spans in order, with those that overlap as one."""
    joined: list[Span] = []
    for begin, end in sorted(spans):
        if joined and begin < joined[-1][1]:
            joined[-1] = joined[-1][0], max(end, joined[-1][1])
        else:
            joined.append((begin, end))
    return joined


def _get_text(value: object) -> str:
    is_short_number = type(value) is int and abs(value) < _LARGEST_NUMBER
    return str(value) if type(value) is str or is_short_number else ""


def _find_after_names(text: str) -> Iterator[Span]:
    for found in _NAME_END.finditer(text):
        name_match = _NAME.search(text, max(0, found.start() - 40), found.end())
        assert name_match is not None
        name = name_match[0]
        begin, end = found.span(found.lastindex or 0)
        is_bare = found.lastindex == _NAME_END.groups
        if is_bare:  # punctuation at its end belongs to the text around it
            end = begin + len(text[begin:end].rstrip(",.)]}"))
        value = text[begin:end]
        link = found[2].strip()
        is_option = name.startswith("-") or _SETTING.fullmatch(name) is not None

        if link == ",":  # as in ["--password", "X"]
            is_linked = is_option and bool(found[1]) and not is_bare and not value.startswith("-")
        elif link == ":":  # as in JSON or YAML, and unlike "wrong password: try again"
            is_last = text[found.end(found.lastindex or 0) :][:1] in ("", "\r", "\n", '"', "'")
            is_strong = _STRONG_NAME.search(name) is not None
            is_linked = bool(found[1]) or (is_strong and (is_last or not is_bare))
        elif link == "=":
            is_linked = not value.startswith("=") and (not is_bare or found[2] != "= ")
        elif is_option:
            is_linked = not found[1] and not value.startswith("-") and not _PROSE.fullmatch(value)
        else:  # as in SQL
            is_linked = name.lower() == "password" and not found[1] and not is_bare
        if is_linked and is_secret(name, value):
            yield begin, end


def _find_in_logins(text: str) -> Iterator[Span]:
    """Yield the words after Redis's AUTH. Of two, the first may be a user's name or a password."""
    for found in _LOGIN.finditer(text):
        for group in (1, 2):
            word = found[group] or ""
            if word == "default":
                continue
            is_prose = _PROSE.fullmatch(word.rstrip(":.")) or not re.search(r"\w", word)
            if is_prose or _NO_SECRET.fullmatch(word):
                break
            yield found.span(group)
