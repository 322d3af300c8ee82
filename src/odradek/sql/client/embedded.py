"""Runs the engine on a background thread of this process."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterator, Mapping
from contextlib import AsyncExitStack
from typing import Any, Final, TypeVar, final

from odradek.sql.client.result import Result
from odradek.sql.errors import SqlError
from odradek.sql.language.types.sql_types import Row
from odradek.sql.results import Answer, Rows
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.settings import CATCH_UP_MS, QUERIES_FILE, SqlSettings
from odradek.sql.serving.folders.export import export_folder
from odradek.sql.serving.folders.messages import Export, Folder, FolderPlan
from odradek.sql.serving.folders.planning import plan_folder
from odradek.sql.serving.folders.trial import with_trial
from odradek.sql.serving.sessions.engine import Engine

T = TypeVar("T")

# Persistent queries may not have run since the last program ended, so a pull query waits for them.
_DEFAULTS: Final = {CATCH_UP_MS.name: 60_000}


@final
class Embedded:
    """Implements `Backend`."""

    def __init__(self, settings: Mapping[str, object], *, runs_all: bool) -> None:
        """Raises SettingError, StartRefused and ClientError."""
        self.on_progress: Callable[[str], None] | None = None
        self._open: set[Rows] = set()
        self._stack = AsyncExitStack()
        validated = SqlSettings({**_DEFAULTS, **settings})
        if validated[QUERIES_FILE]:
            raise SqlError(f"{QUERIES_FILE.name} works only in a server")
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="odradek-sql", daemon=True)
        self._thread.start()
        try:
            self._engine = self._run(self._start(validated, runs_all))
        except BaseException:
            self.close()
            raise
        self._session = self._engine.session()
        self._session.on_progress = lambda line: self.on_progress(line) if self.on_progress else None

    async def _start(self, settings: SqlSettings, runs_all: bool) -> Engine:
        return await self._stack.enter_async_context(Engine(settings, runs_all=runs_all))

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result()
        finally:
            # This matters after Ctrl-C.
            future.cancel()

    @property
    def variables(self) -> dict[str, str]:
        return self._session.variables

    @property
    def position(self) -> str:
        return self._session.permissions.versions.read_position

    @property
    def is_standard(self) -> bool:
        return self._session.settings.dialect.is_standard

    def execute(self, text: str) -> Result:
        outcome = self._run(self._execute(text))
        if (failure := self._engine.services.failure) is not None:
            outcome.warnings.append(f"The streams and tables may be outdated: {failure}")
        if isinstance(outcome, Answer):
            return Result.of(outcome)

        def close() -> None:
            if outcome in self._open:
                self._open.discard(outcome)
                self._run(outcome.close())

        self._open.add(outcome)
        warnings = outcome.take_warnings()
        batches = self._batches(outcome, warnings)
        return Result(
            outcome.shown_columns,
            batches,
            close=close,
            warnings=warnings,
            is_push=outcome.is_push,
            is_text=outcome.is_text,
            use_arrow=outcome.use_arrow,
            zone=outcome.dialect.zone,
        )

    def plan_folder(self, folder: Folder) -> FolderPlan:
        return self._run(with_trial(self._engine.services, self._session.permissions, folder, plan_folder))

    def export_folder(self) -> Export:
        return self._run(with_trial(self._engine.services, self._session.permissions, Folder({}), export_folder))

    async def _execute(self, text: str) -> Rows | Answer:
        with as_sql_errors():
            await self._engine.services.commands.catch_up()
        return await self._session.execute(self._session.parse(text))

    def _batches(self, rows: Rows, warnings: list[str]) -> Iterator[list[Row]]:
        async def next_batch() -> list[Row] | None:
            try:
                with as_sql_errors():
                    return await anext(rows, None)
            finally:
                warnings.extend(rows.take_warnings())

        while rows in self._open and (batch := self._run(next_batch())) is not None:
            yield batch

    def close(self) -> None:
        if self._loop.is_closed():
            return
        try:
            self._run(self._close())
        finally:
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
            self._loop.close()

    async def _close(self) -> None:
        while self._open:
            await self._open.pop().close()
        await self._stack.aclose()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        await self._loop.shutdown_asyncgens()
