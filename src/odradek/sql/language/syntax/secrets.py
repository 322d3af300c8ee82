"""Hides the passwords in the text of statements."""

from __future__ import annotations

import re
from itertools import takewhile
from typing import Final

from odradek.config.redaction import is_secret, redacted_text
from odradek.sql.language.syntax.tokens import scan

# It names a secret that the Connect worker resolves, as in ${env:DB_PASSWORD}.
SECRET_REFERENCE: Final = re.compile(r"\$\{[\w.-]+:[^}]*\}")
_CANDIDATE: Final = re.compile(r"CONNECTOR|SOURCE|SINK|://", re.IGNORECASE)
_DATABASE_URL: Final = re.compile(r"(postgres|mysql|mariadb)[\w+]{0,30}://", re.IGNORECASE)
_QUERY_WORDS: Final = frozenset(["SELECT", "WITH", "VALUES", "TABLE", "(", "PRINT", "EXPLAIN", "DECLARE", "COPY"])


def without_secrets(text: str) -> str:
    """The text of a client's statements, for others to read. It need not be valid.

    Any string may be a password in a statement such as SET, DEFINE or a misspelled CREATE, so only queries keep their strings.
    A query loses the passwords in its URLs, and the values that it compares with a name such as `password`.
    """
    text = masked(text)
    pieces, copied = [], 0
    first_word = name = operator = ""
    for token in scan(text, is_standard=True):
        if token.kind == "comment":
            continue
        if token.key == ";":
            first_word = ""
        elif not first_word or token.key == "CREATE":
            first_word = token.key or token.text
        is_secret_value = operator in ("=", "TO") and is_secret(name.strip("'\"`"))
        is_string = token.kind in ("string", "unclosed")
        is_hidden = (is_string and is_secret_value) if first_word in _QUERY_WORDS else (is_string or is_secret_value)
        if is_hidden:
            pieces += [text[copied : token.start], "'...'"]
            copied = token.start + len(token.text)
        name, operator = (name, token.key) if token.key in ("=", "TO") else (token.text, "")
    return redacted_text("".join([*pieces, text[copied:]]))


def masked(text: str) -> str:
    """Omit a connector's properties, and the URL and properties of a source or sink. The text can be invalid, or a script."""
    if not _CANDIDATE.search(text):
        return text
    words = [token.text for token in scan(text) if token.kind != "comment"]
    keys = [word.upper() for word in words]
    for index in (index for index, key in enumerate(keys) if key == "CREATE"):
        if keys[index + 1 : index + 3] in (["SOURCE", "CONNECTOR"], ["SINK", "CONNECTOR"]) and keys[index + 3 : index + 4] != ["FROM"]:
            return " ".join(takewhile(lambda word: word.upper() not in ("WITH", "("), words[index : index + 7])) + " WITH (...);"
        head = list(takewhile(lambda word: word.isidentifier() and word.upper() not in ("FROM", "WITH"), words[index : index + 8]))
        head_keys, following = keys[index : index + len(head)], words[index + len(head) : index + len(head) + 3]
        is_source = "SOURCE" in head_keys[1:4] and {"STREAM", "TABLE", "VIEW", "TYPE", "INDEX"}.isdisjoint(head_keys)
        is_sink = keys[index + 1 : index + 2] == ["SINK"] or keys[index + 1 : index + 4] == ["OR", "REPLACE", "SINK"]
        if is_source or is_sink or any(_DATABASE_URL.match(word, 1) for word in following[:2]):
            return " ".join(head) + " FROM ...;"
    # This is a sink's statement with a misspelled start.
    if any(key == "INTO" and "://" in word for key, word in zip(keys, words[1:], strict=False)):
        return f"{words[0] if words[0].isidentifier() else ''} ... INTO ...;"
    return text
