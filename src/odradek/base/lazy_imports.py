"""Modules that are loaded when they are first used, though others import them at their start.

asyncio imports all of OpenSSL for connections that most nodes never make, and shutil codecs for archives that nobody packs: megabytes of
memory, and a part of every start. `put_off` has such a module wait, as `lazy import` will in Python 3.15 (PEP 810): whoever imports it gets
the module itself, still empty, and the first look for something in it fills it.

`importlib.util.LazyLoader` does so too, but in Python 3.11.7 a second thread that looks meanwhile finds half a module.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from threading import RLock
from types import ModuleType
from typing import Final

# What a process gets with asyncio, shutil and a table of names for digests, and needs for TLS, passwords and archives alone.
PASSWORD_MODULES: Final = ("hashlib", "hmac", "secrets")
SELDOM_USED: Final = (*PASSWORD_MODULES, "ssl", "bz2", "lzma")
# It names exceptions of `ssl` when it is loaded. asyncio uses it for connections with TLS, through its name as a module.
ASYNCIO_TLS: Final = "asyncio.sslproto"
# What a controller decides only when somebody asks for it. The requests and responses of each come with it.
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
# What a node will need sooner or later, and its start does not. One with many clients loads it ahead (`broker.late_imports`).
NOT_FOR_START: Final = ("tokenize", "shutil", "datetime", *SELDOM_DECIDED, "odradek.raft.describe")

_loading: Final = RLock()


class LaterModule(ModuleType):
    """A module that is not loaded yet. When it is, it becomes an ordinary one."""

    def __getattr__(self, name: str) -> object:
        """Called for what is not there yet. While another thread loads the module, this one waits."""
        _load(self)
        # Raises AttributeError where the whole module has nothing of this name.
        return ModuleType.__getattribute__(self, name)


class LoadingModule(ModuleType):
    """A module that is being loaded. What it does not have yet, its own thread must not wait for."""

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
            # Whoever looks next tries again, and is told the same.
            module.__class__ = LaterModule
            raise
        module.__class__ = ModuleType


def load_now(*names: str) -> None:
    """Load modules that will be needed, and may have been put off."""
    for name in names:
        _load(import_module(name))


def put_off(*names: str) -> None:
    """Have these modules loaded at their first use, if they are not loaded already and this Python has them.

    A package is imported right away when one of its modules is put off.
    """
    for name in names:
        if name in sys.modules:
            continue
        package, _, child = name.rpartition(".")
        path = None
        if package:
            # Not by `find_spec(name)`, which imports the package, and with it the module.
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
