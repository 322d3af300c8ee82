"""Matches the patterns of JSON Schemas, with RE2 wherever it gives the same result as Python's `re`.

`re` backtracks and holds the GIL meanwhile. With an ordinary pattern such as `^([a-z]+ ?)*$`, one short value stalls the process.
So the other patterns run on the `regex` library, which has a timeout and releases the GIL.
"""

from __future__ import annotations

import re
import threading
import time
from functools import lru_cache
from typing import Any, Final, final

import re2
import regex

from odradek.base.java.regex import UNICODE_WORDS, translate
from odradek.client.serialization import check_may_wait
from odradek.schema.json_schema.patterns import python_pattern

PATTERNS_KEPT_MAX: Final = 256
# The CPU time for all backtracking matches of one key or value, and the part of it that may block an event loop.
BACKTRACKING_S_MAX: Final = 1.0
INLINE_S_MAX: Final = 0.000_2
_LINE_BREAKS: Final = ("\n", "\r", "\x85", "\u2028", "\u2029")
# `matches` emulates only the default `$` at the end of a branch.
_OTHER_LINE_ENDS: Final = re.compile(r"\\z|\(\?[A-Za-z]*[dm][A-Za-z-]*[:)]")
# The `\b` of `re`. That of `regex` differs at combining marks and at numbers such as ².
_WORD_BOUNDARY: Final = "(?:(?<=W)(?!W)|(?<!W)(?=W))".replace("W", r"[\p{L}\p{N}_]")
_INNER_END: Final = re.compile(r"(?<!\\)\$\)*[^|)]")


class _Backtracking(threading.local):
    spent_s = 0.0


_backtracking: Final = _Backtracking()


def reset_time_limit() -> None:
    """Call this before each key or value is validated."""
    _backtracking.spent_s = 0.0


def matches(pattern: str, text: str) -> bool:
    """A pattern is untranslated if a `$ref` points into data, such as a `default`, or into a metaschema."""
    return (pattern if isinstance(pattern, Pattern) else Pattern(pattern)).matches(text)


@final
class Pattern(str):
    """The translation for `re`. Error messages show the pattern as it was written."""

    __slots__ = ("_written",)
    _written: str

    def __new__(cls, written: str) -> Pattern:
        pattern = super().__new__(cls, python_pattern(written))
        pattern._written = written
        return pattern

    def __repr__(self) -> str:
        return repr(self._written)

    def matches(self, text: str) -> bool:
        """Raises `re.error` if the pattern is invalid, TimeoutError after `BACKTRACKING_S_MAX`, and WouldWait."""
        if (linear := _linear(self._written)) is None:
            return self._matches_in_time(text)
        if linear.search(text.encode(errors="surrogatepass")):
            return True
        # Java's `$` also matches before a final line break.
        return text.endswith(_LINE_BREAKS) and bool(
            linear.search(text[: -2 if text.endswith("\r\n") else -1].encode(errors="surrogatepass"))
        )

    def _matches_in_time(self, text: str) -> bool:
        compiled = _interruptible(self)
        for limit_s in (INLINE_S_MAX, BACKTRACKING_S_MAX):
            if (left_s := limit_s - _backtracking.spent_s) > 0:
                started_s = time.thread_time()
                try:
                    # Getting the GIL back takes longer than a short match.
                    return compiled.search(text, timeout=left_s, concurrent=limit_s > INLINE_S_MAX) is not None
                except TimeoutError:
                    pass
                finally:
                    _backtracking.spent_s += time.thread_time() - started_s
            check_may_wait()
        raise TimeoutError(f"matching the pattern {self!r:.200} exceeded the limit of {BACKTRACKING_S_MAX:g} s for one key or value")


@lru_cache(PATTERNS_KEPT_MAX)
def _interruptible(translated: str) -> Any:
    """`re` decides what is valid, because `regex` would give some of Java's unsupported syntax another meaning."""
    re.compile(translated)
    try:
        return regex.compile(translated.replace(r"(?u:\b)", _WORD_BOUNDARY), regex.VERSION0)
    except regex.error as error:
        raise re.error(error.msg) from error


@lru_cache(PATTERNS_KEPT_MAX)
def _linear(pattern: str) -> Any:
    """Returns None if the pattern needs backtracking."""
    options = re2.Options()
    options.log_errors, options.never_capture = False, True
    try:
        # RE2 would read `{,n}` as text.
        translated = re.sub(r"(?<!\\)\{,", "{0,", translate(pattern, UNICODE_WORDS, for_re2=True))
        return None if _OTHER_LINE_ENDS.search(pattern) or _INNER_END.search(translated) else re2.compile(translated.encode(), options)
    except re.error, re2.error, UnicodeEncodeError:
        return None
