"""A follower of one table, without a SQL server. It has its own event loop, and makes a round only for a reader."""

import asyncio
import threading
from types import SimpleNamespace

from odradek.changes.catalog import Catalog as PublishedCatalog
from odradek.changes.catalog import CatalogTable, TableStatus
from odradek.client import Admin
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.sql.engines.columnar.block_files import DamagedCopy, FileBudget
from odradek.sql.engines.columnar.index_upkeep import IndexBuilder
from odradek.sql.engines.columnar.table_layout import ALL_KEYS
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.runtime.followed.source_follower import EngineParts, SourceFollower
from odradek.sql.runtime.followed.table_directories import TableDirectories
from odradek.streams.settings import StreamsSettings


class SingleTable:
    """`declared` returns the table's latest definition."""

    def __init__(self, bootstrap, state_directory, declared, formats, mapped_bytes):
        self.budget = FileBudget(mapped_bytes)
        self._declared, self._formats = declared, formats
        settings = StreamsSettings("copies", {"state.dir": str(state_directory)})
        self._directories = TableDirectories(settings, self.budget, IndexBuilder(Catalog))
        self._definitions = None
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._submit(self._start(bootstrap)).result()

    def _submit(self, work):
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    async def _start(self, bootstrap):
        source, published = self._declared(), PublishedCatalog()
        published.tables[source.upstream.collection] = CatalogTable("public", "t", source.topic, TableStatus.READY)
        catalog = SimpleNamespace(published=published, changed_offset=0, is_listed=True, report=None, catch_up=lambda: asyncio.sleep(0))
        self._database = SimpleNamespace(name="SHOP", id="1", transaction_topic="log", staleness_limit_ms=60_000, is_dropping=False)
        self._admin = Admin(bootstrap)
        parts = EngineParts(
            admin=await self._admin.__aenter__(),
            formats=lambda: self._formats,
            definitions=lambda: self._definitions,
            catalog_of=lambda _: catalog,
            directories=self._directories,
            now_ms=wall_clock_ms,
            follows_all=True,
        )
        self._follower = SourceFollower(self._database, parts)

    @property
    def table(self):
        return self._follower.tables.get(self._declared().name)

    @property
    def build_count(self):
        return 0 if self.table is None else self.table.stored.build_count

    async def state_of(self, source):
        return await asyncio.wrap_future(self._submit(self._verified(source)))

    async def _verified(self, source):
        self._definitions = Catalog({source.name: source}, databases={"SHOP": self._database})
        if self.table is not None:
            # A reader accepts an inspection of the last second, and a generated history takes no time between its steps.
            self.table.inspected_ms -= 1_000
        try:
            while True:
                found = await self._follower.version_with({source.name: None}, age_ms_max=-1, timeout_s=300)
                state = found.version.tables[source.name]
                try:
                    state.snapshot.verify(ALL_KEYS, lambda: None)
                    return state
                except DamagedCopy as error:
                    self._follower.report_damage(source.name, state, error.message)
        finally:
            self._definitions = None

    async def _close(self):
        await self._follower.close(keeps_files=True)
        self._directories.release()
        await self._admin.__aexit__(None, None, None)

    def close(self):
        if not self._loop.is_closed():
            self._submit(self._close()).result()
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
            self._loop.close()
