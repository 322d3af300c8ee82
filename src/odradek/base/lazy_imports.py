"""Defers loading a module until its first use, even though other modules import it at the top.

asyncio imports OpenSSL, and shutil imports compression codecs. Most nodes use neither, and they cost megabytes and start time. After
`put_off`, an importer gets an empty module that loads itself on the first attribute access, like a lazy import in PEP 810.

`importlib.util.LazyLoader` would load the module at the next `import` statement for it, which reads `__spec__`.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from threading import RLock
from types import ModuleType
from typing import Final

# Imported indirectly, but needed only for TLS, passwords and archives.
PASSWORD_MODULES: Final = ("hashlib", "hmac", "secrets")
SELDOM_USED: Final = (*PASSWORD_MODULES, "ssl", "bz2", "lzma")
# This module reads exception classes from `ssl` when it loads. asyncio accesses it only for TLS connections.
ASYNCIO_TLS: Final = "asyncio.sslproto"
# Controller operations that run only on request. Each also imports its request and response classes.
SELDOM_DECIDED: Final = tuple(
    f"odradek.controller.{name}"
    for name in (
        "acl_changes",
        "configs",
        "delegation_tokens",
        "elections",
        "features",
        "partition_creation",
        "quota_changes",
        "reassignment",
        "scram_credentials",
        "topic_deletion",
    )
)
# Modules that a node needs eventually but not for its start. A node with many clients preloads them (`broker.late_imports`).
NOT_FOR_START: Final = ("tokenize", "shutil", "datetime", *SELDOM_DECIDED, "odradek.raft.describe")

_loading: Final = RLock()


class LaterModule(ModuleType):
    """A module that is not loaded yet. Loading turns it into an ordinary module."""

    def __getattr__(self, name: str) -> object:
        """Load the module. If another thread is loading it, wait for that."""
        _load(self)
        # Raises AttributeError if the loaded module lacks the name too.
        return ModuleType.__getattribute__(self, name)


class LoadingModule(ModuleType):
    """A module that is being loaded. The lock is reentrant, so the loading thread does not wait for itself."""

    def __getattr__(self, name: str) -> object:
        with _loading:
            return ModuleType.__getattribute__(self, name)


def _load(module: ModuleType) -> None:
    with _loading:
        kind: type[ModuleType] = type(module)
        if kind is not LaterModule:
            return
        spec = module.__spec__
        assert spec is not None
        assert spec.loader is not None
        module.__class__ = LoadingModule
        try:
            spec.loader.exec_module(module)
        except BaseException:
            # The next access retries and gets the same error.
            module.__class__ = LaterModule
            raise
        module.__class__ = ModuleType


def load_now(*names: str) -> None:
    """Load modules that may have been deferred."""
    for name in names:
        _load(import_module(name))


def put_off(*names: str) -> None:
    """Defer these modules until their first use. Modules that are already loaded or do not exist are skipped.

    Deferring a submodule imports its package immediately.
    """
    for name in names:
        if name in sys.modules:
            continue
        package, _, child = name.rpartition(".")
        path = None
        if package:
            # `find_spec(name)` would import the package, and the package would import the module.
            found = find_spec(package)
            path = found.submodule_search_locations if found is not None else None
        spec = PathFinder.find_spec(name, path)
        if spec is None:
            continue
        module = sys.modules[name] = _later(spec)
        if package:
            setattr(import_module(package), child, module)


def _later(spec: ModuleSpec) -> LaterModule:
    module = LaterModule(spec.name)
    module.__spec__, module.__loader__, module.__package__ = spec, spec.loader, spec.parent
    if spec.origin is not None:
        module.__file__ = spec.origin
    return module
