"""Large files are closed in a thread, whoever lets go of them."""

from __future__ import annotations

import os
import threading
from pathlib import Path
from queue import SimpleQueue

import pytest

from odradek.base.errors import StartRefused
from odradek.storage.files.closing import CLOSED_AT_ONCE_BYTES_MAX, LargeFileCloser
from odradek.storage.files.descriptors import DescriptorReserve
from odradek.storage.files.filesystem import RealFileSystem, SystemCalls
from tests.support.polling import TIMEOUT_S


@pytest.mark.parametrize(("size", "closes_at_once"), [(CLOSED_AT_ONCE_BYTES_MAX, True), (CLOSED_AT_ONCE_BYTES_MAX + 1, False)])
def test_large_file_is_closed_by_a_thread(size: int, closes_at_once: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    closed: SimpleQueue[tuple[int, bool]] = SimpleQueue()
    close = os.close
    file = RealFileSystem(DescriptorReserve(), SystemCalls(close=LargeFileCloser().close)).open(str(tmp_path / "log"), create=True)
    file.append(b"x")
    os.truncate(tmp_path / "log", size)
    descriptor = file.fileno()

    def noted(given: int) -> None:
        close(given)
        closed.put((given, threading.current_thread() is threading.main_thread()))

    monkeypatch.setattr(os, "close", noted)
    del file
    assert closed.get(timeout=TIMEOUT_S) == (descriptor, closes_at_once)


def test_node_without_a_thread_to_spare_is_told_so(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(thread: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    with pytest.raises(StartRefused, match="can't start new thread"):
        LargeFileCloser()
