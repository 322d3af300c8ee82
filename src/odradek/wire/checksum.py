"""CRC-32C (Castagnoli), the checksum of Kafka's record batches, producer snapshots and metadata snapshots."""

from __future__ import annotations

from collections.abc import Callable
from importlib.machinery import PathFinder
from importlib.util import find_spec, module_from_spec


def _native_crc32c() -> Callable[..., int]:
    """Load the `crc32c` extension directly, bypassing its package.

    The package's `__init__` looks up its version, which imports `importlib.metadata` and the email parser and takes a tenth of a node's
    start time. If the extension is not found under its usual name, the package is imported normally.
    """
    package = find_spec("crc32c")
    extension = None if package is None else PathFinder.find_spec("crc32c._crc32c", package.submodule_search_locations)
    if extension is None or extension.loader is None:
        from crc32c import crc32c as packaged

        return packaged
    module = module_from_spec(extension)
    extension.loader.exec_module(module)
    native: Callable[..., int] = module.crc32c
    return native


# crc32c(data[, checksum of the preceding data])
crc32c = _native_crc32c()
