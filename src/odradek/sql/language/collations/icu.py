"""Sort keys from ICU: from the libraries of the system, or else from DuckDB, which is always installed but slow for a single text.

The keys change with the version of ICU, even where the order does not.
"""

from __future__ import annotations

import ctypes
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache
from typing import Any, Final, final

import pyarrow as pa

# The name of a library and of each of its functions has the major version.
_VERSIONS: Final = range(99, 53, -1)
_KEY_BYTES_PER_UNIT: Final = 8
_KEY_BYTES_MIN: Final = 32
_BATCH_TEXTS_MAX: Final = 4_096
_UTF_16: Final = "utf-16-le" if sys.byteorder == "little" else "utf-16-be"


@final
class LibraryKeys:
    """Raises ValueError if ICU rejects the locale."""

    prefers_batches = False

    def __init__(self, library: ctypes.CDLL, suffix: str, locale: str) -> None:
        open_collator = library[f"ucol_open{suffix}"]
        open_collator.argtypes = [ctypes.c_char_p, ctypes.POINTER(ctypes.c_int)]
        open_collator.restype = ctypes.c_void_p
        status = ctypes.c_int(0)
        # It is never closed, because a process keeps each collation that it has used.
        self._collator = open_collator(locale.encode(), ctypes.byref(status))
        if status.value > 0 or not self._collator:
            raise ValueError(f"ICU rejects the locale {locale}")
        self._write_key = library[f"ucol_getSortKey{suffix}"]
        self._write_key.argtypes = [ctypes.c_void_p, ctypes.c_char_p, ctypes.c_int32, ctypes.c_char_p, ctypes.c_int32]
        self._write_key.restype = ctypes.c_int32

    def key(self, text: str) -> str:
        units = text.encode(_UTF_16)
        capacity = _KEY_BYTES_MIN + _KEY_BYTES_PER_UNIT * len(text)
        while True:
            buffer = ctypes.create_string_buffer(capacity)
            size = self._write_key(self._collator, units, len(units) // 2, buffer, capacity)
            if size <= capacity:
                return buffer.value.decode("latin-1")
            capacity = size

    def keys(self, texts: Sequence[str]) -> list[str]:
        return list(map(self.key, texts))


@final
class DuckDbKeys:
    """Raises ValueError if DuckDB rejects the locale."""

    prefers_batches = True

    def __init__(self, locale: str) -> None:
        # Only a server without a matching library needs DuckDB in its own process.
        import duckdb

        self._connection = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False, "enable_external_access": False})
        self._locale = locale.replace("'", "''")
        self._lock = threading.Lock()
        # Each thread has its last batch.
        self._batches = threading.local()
        try:
            self.key("")
        except duckdb.Error:
            raise ValueError(f"DuckDB rejects the locale {locale}") from None

    def key(self, text: str) -> str:
        batch: dict[str, str] = getattr(self._batches, "keys", {})
        if text in batch:
            return batch[text]
        with self._lock:
            ((key,),) = self._connection.execute(f"SELECT {self._key_of('?')}", [text]).fetchall()
        return _as_text(key)

    def keys(self, texts: Sequence[str]) -> list[str]:
        with self._lock:
            rows = self._connection.from_arrow(pa.table({"text": pa.array(texts, pa.large_string())}))
            keys = [_as_text(key) for (key,) in rows.select(self._key_of("text")).fetchall()]
        self._batches.keys = dict(zip(texts, keys, strict=True)) if len(texts) <= _BATCH_TEXTS_MAX else {}
        return keys

    def _key_of(self, expression: str) -> str:
        return f"unhex(icu_sort_key({expression}, '{self._locale}'))"


def _as_text(key: bytes) -> str:
    return key.rstrip(b"\0").decode("latin-1")


def library_keys(locale: str) -> Iterator[LibraryKeys]:
    """From each installed library, the newest first."""
    for library, suffix in _libraries():
        with suppress(ValueError, AttributeError):
            yield LibraryKeys(library, suffix, locale)


@cache
def _libraries() -> list[tuple[Any, str]]:
    names = {f"libicui18n.so.{version}": f"_{version}" for version in _VERSIONS}
    if sys.platform == "darwin":
        names = {"/usr/lib/libicucore.dylib": ""}
    found = []
    for name, suffix in names.items():
        with suppress(OSError):
            found.append((ctypes.CDLL(name), suffix))
    return found
