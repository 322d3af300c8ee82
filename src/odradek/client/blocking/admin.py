"""The admin client for programs without an event loop."""

from __future__ import annotations

import inspect
from functools import cached_property, wraps
from types import TracebackType
from typing import Any, Self, final

from odradek.base.errors import Misuse
from odradek.client.admin import admin as asynchronous_admin
from odradek.client.blocking.loop_thread import LoopThread


@final
class _Blocking:
    """Exposes the coroutine methods of an object as blocking methods."""

    def __init__(self, target: object, thread: LoopThread) -> None:
        self._target = target
        self._thread = thread

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._target, name)
        # The parts of the admin client, such as `acls`, are its cached properties.
        if isinstance(getattr(type(self._target), name, None), cached_property):
            return _Blocking(found, self._thread)
        if not inspect.iscoroutinefunction(found):
            return found

        @wraps(found)
        def blocking(*arguments: Any, **options: Any) -> Any:
            return self._thread.run(found(*arguments, **options))

        return blocking

    def __dir__(self) -> list[str]:
        return [name for name in dir(self._target) if not name.startswith("_")]


@final
class Admin:
    """The blocking form of `odradek.client.Admin`, with the same arguments, methods and parts. Threads may share it.

    >>> with Admin("127.0.0.1:9092") as admin:
    ...     groups = admin.list_groups()
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._admin = asynchronous_admin.Admin(*arguments, **options)
        self._client: _Blocking | None = None

    def __enter__(self) -> Self:
        self._thread = LoopThread()
        try:
            self._client = _Blocking(self._thread.run(self._admin.__aenter__()), self._thread)
        except BaseException:
            self._thread.close()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._thread.finish(lambda: self._admin.__aexit__(None, None, None))

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        if self._client is None:
            raise Misuse("the admin client is not open: use `with Admin(...) as admin`")
        return getattr(self._client, name)

    def __dir__(self) -> list[str]:
        return [] if self._client is None else dir(self._client)
