"""An at-least-once worker that has lost its tasks does not write what it still holds."""

import asyncio
import threading
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

import pytest

from odradek.client import GroupMembership
from odradek.client.connection.connector import connect_plaintext
from odradek.client.connection.core.address import Address
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.group.write_lease import LeaseRevoked, WriteLease
from odradek.streams.runtime.instance import Instance
from odradek.streams.settings import StreamsSettings
from tests.streams.runtime.harness import counter, in_loop
from tests.support.polling import until


def counting(kafka, settings):
    app = kafka.app({"statestore.cache.max.bytes": 0} | settings)
    app.stream(kafka.source, value=str).group_by_key().count("counts").to_stream().map_values(str).to(kafka.sink, value=str)
    return app


@pytest.mark.parametrize("protocol", [{"session.timeout.ms": 1_000}, {"group.protocol": "streams"}], ids=["classic", "streams"])
@in_loop
async def test_frozen_instance_does_not_overwrite_the_counts_of_its_successor(kafka, protocol):
    await kafka.create()
    await kafka.write(["order"] * 16, keys=["shop"] * 16)
    is_frozen, may_resume = threading.Event(), threading.Event()
    app = counting(kafka, protocol | {"linger.ms": 60_000, "commit.interval.ms": 600_000, "state.dir": kafka.directory / "frozen"})

    async def freeze_with_unsent_records():
        async with Instance(app.topology(), StreamsSettings(kafka.name, app.settings), Environment(uses_threads=False)) as instance:
            await until(lambda: counter(instance, "changelog_records"), accept=lambda count: count >= 16)
            is_frozen.set()
            # This blocks the instance's event loop, and no thread sends its heartbeats.
            may_resume.wait()

    frozen = asyncio.create_task(asyncio.to_thread(asyncio.run, freeze_with_unsent_records()))
    try:
        await until(is_frozen.is_set)
        await kafka.write(["order"] * 84, keys=["shop"] * 84)
        async with counting(kafka, {"group.protocol": protocol.get("group.protocol", "classic")}).start():
            await kafka.counts(100)
    finally:
        may_resume.set()
        await frozen
    assert int((await kafka.values(100))[-1]) >= 100
    assert int.from_bytes((await kafka.read(100, f"{kafka.name}-counts-changelog"))[-1].value) >= 100


@asynccontextmanager
async def leased_connection():
    """Yields a lease of 20 s that has just been renewed, a connection that obeys it, and what its peer has received."""
    loop, state = asyncio.get_running_loop(), SimpleNamespace(received=bytearray(), wall_ms=0, has_ended=False)

    async def receive(reader, writer):
        with suppress(ConnectionResetError):
            while data := await reader.read(1 << 20):
                state.received += data
        state.has_ended = True
        writer.close()

    async def confirm_while_joining():
        pass

    state.member = SimpleNamespace(
        confirmed_s=loop.time(), lease_s=20, identity=GroupMembership("shop"), confirm_while_joining=confirm_while_joining
    )
    state.lease = WriteLease(state.member, lambda: state.wall_ms, poll_s=600)
    async with await asyncio.start_server(receive, "127.0.0.1", 0) as server:
        _, state.writer = await state.lease.restrict(connect_plaintext)(Address(*server.sockets[0].getsockname()))
        try:
            yield state
        finally:
            state.lease.revoke()
            await state.lease.close()


@in_loop
async def test_request_that_was_partly_sent_is_never_completed_after_the_lease():
    request = bytes(32 << 20)
    async with leased_connection() as state:
        state.lease.on_records()
        state.writer.write(request)
        state.member.confirmed_s -= 60
        await until(lambda: state.has_ended)
        assert len(state.received) < len(request)


@in_loop
async def test_request_is_not_sent_after_a_suspension_without_a_new_heartbeat():
    async with leased_connection() as state:
        state.lease.on_records()
        state.wall_ms += 3_600_000
        state.writer.write(b"late")
        await until(lambda: state.has_ended)
        assert state.received == b""


@in_loop
async def test_request_is_sent_whole_during_the_lease():
    async with leased_connection() as state:
        state.member.lease_s = 600
        state.lease.on_records()
        for request in (bytes(8 << 20), b"second"):
            state.writer.write(request)
        await until(lambda: state.received == bytes(8 << 20) + b"second")


@in_loop
async def test_eviction_ends_the_wait_for_a_flush():
    async with leased_connection() as state:
        state.lease.on_records()
        state.member.identity = GroupMembership("shop", is_lost=True)
        with pytest.raises(LeaseRevoked):
            async with state.lease.until_revoked():
                await asyncio.Event().wait()
