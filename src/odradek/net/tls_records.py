"""Decrypts all buffered TLS records of a connection. The C version releases the GIL once for all of them.

`SSLObject.read` returns one record of at most 16 KiB, and releases the GIL each time. Two threads that do this pass the GIL back and forth
for every record, which costs more than the decryption.

Only decryption gains from fewer releases. In the `capacity` load, one release per 128 KiB raised the throughput from 428,000 to 507,000
records per second, and lowered the CPU time per batch from 249 to 205 µs. One release for a request's decompression or for a turn's
appends gained nothing measurable, and moving all appends to disk threads lowered the throughput to 266,000. These are medians of three
3 s runs of compiled prototypes of commit cfb4737a, on two shared AMD EPYC cores. The runs varied by up to 25%.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from types import ModuleType
from typing import Any, Final

from odradek.base.source_finder import c_module

# Why decryption stopped: the buffer is full, more ciphertext is needed, or the peer sent close_notify.
FULL: Final = 0
DRAINED: Final = 1
ENDED: Final = 2
# Only the C module returns this state.
_FAILED: Final = 3

# Fills a buffer with plaintext, and returns its size and the state. Raises `ssl.SSLError`.
Decrypt = Callable[[memoryview], tuple[int, int]]

_C: Final = c_module("odradek.net._tls_records")


def decrypt_in_python(tls: ssl.SSLObject, view: memoryview) -> tuple[int, int]:
    # The type stubs only declare the variant that returns bytes.
    read: Callable[..., Any] = tls.read
    filled = 0
    while filled < len(view):
        try:
            size = read(len(view) - filled, view[filled:])
        except ssl.SSLWantReadError:
            return filled, DRAINED
        except ssl.SSLZeroReturnError:
            size = 0
        if size == 0:
            return filled, ENDED
        filled += size
    return filled, FULL


def _decrypt_in_c(module: ModuleType, handle: object, view: memoryview) -> tuple[int, int]:
    size, state, reason = module.decrypt(handle, view)
    if state == _FAILED:
        raise _error_with_reason(reason or "unknown error")
    return size, state


def _error_with_reason(text: str) -> ssl.SSLError:
    error = ssl.SSLError(ssl.SSL_ERROR_SSL, text)
    error.reason = text.upper().replace(" ", "_")
    return error


def new_connection(wrap_bio: Callable[[], ssl.SSLObject], module: ModuleType | None = _C) -> tuple[ssl.SSLObject, Decrypt]:
    """Call `wrap_bio`, and return its result and the function that decrypts for it. Only one thread at a time may use the two.

    The C version needs a Python that uses OpenSSL 3 as a shared library on Linux.
    """
    if module is None:
        tls = wrap_bio()
        return tls, partial(decrypt_in_python, tls)
    tls, handle = module.wrap(wrap_bio)
    if handle is None:
        return tls, partial(decrypt_in_python, tls)
    return tls, partial(_decrypt_in_c, module, handle)
