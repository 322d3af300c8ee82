"""Several servers, each with many readers, try to declare the same migration."""

import asyncio
from types import SimpleNamespace

from odradek.client import Fenced
from odradek.sql.runtime.databases import source_catalogs

WRITE_S = 0.1
READER_COUNT = 8


def test_servers_do_not_keep_fencing_each_other(monkeypatch):
    topic = SimpleNamespace(epoch=0, command_count=0)

    async def decide():
        return None if topic.command_count else "a change"

    async def append(services, decide):
        topic.epoch = epoch = topic.epoch + 1
        await asyncio.sleep(WRITE_S)
        if topic.epoch != epoch:
            raise Fenced("another writer has started")
        topic.command_count += await decide() is not None

    def new_server():
        commands = SimpleNamespace(lock=asyncio.Lock(), catch_up=lambda: asyncio.sleep(0))
        return SimpleNamespace(commands=commands, cluster=SimpleNamespace(timeout_s=600))

    async def declare_everywhere():
        servers = [new_server(), new_server()]
        await asyncio.gather(*(source_catalogs.write_source_change(server, decide) for server in servers for _ in range(READER_COUNT)))

    monkeypatch.setattr(source_catalogs, "_append", append)
    asyncio.run(declare_everywhere())
    assert topic.command_count == 1
    assert topic.epoch < READER_COUNT
