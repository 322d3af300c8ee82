"""The threads that wait for disks are there before anything rests on them."""

from __future__ import annotations

import threading

import pytest

from odradek.base.errors import StartRefused
from odradek.broker.logs.disk_pool import POOL_THREADS, disk_pool
from tests.support.polling import TIMEOUT_S


def disk_threads() -> list[threading.Thread]:
    return [thread for thread in threading.enumerate() if thread.name.startswith("odradek-disk")]


def test_pool_needs_no_thread_any_more_when_it_is_made(monkeypatch: pytest.MonkeyPatch) -> None:
    before = len(disk_threads())
    with disk_pool() as pool:
        assert len(disk_threads()) - before == POOL_THREADS
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", no_thread)
            assert [pool.submit(int, number).result(TIMEOUT_S) for number in range(8)] == list(range(8))


def test_node_does_not_start_when_the_system_gives_it_too_few_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    start = threading.Thread.start
    started: list[threading.Thread] = []

    def start_two(thread: threading.Thread) -> None:
        if len(started) == 2:
            no_thread(thread)
        started.append(thread)
        start(thread)

    monkeypatch.setattr(threading.Thread, "start", start_two)
    with pytest.raises(StartRefused, match="can't start new thread"):
        disk_pool()
    assert not any(thread.is_alive() for thread in started)


def no_thread(_: threading.Thread) -> None:
    raise RuntimeError("can't start new thread")
