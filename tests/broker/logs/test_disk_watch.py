"""A disk whose calls complete, but slowly. The simulator cannot have one, because it runs the work of threads on the event loop."""

import contextlib
from types import SimpleNamespace

import pytest

from odradek.broker.logs.disk_watch import DiskWatch
from odradek.storage.errors import DiskStalled
from odradek.storage.files import disk_health
from odradek.storage.files.disk_health import DiskHealth
from tests.support.polling import wait_until


class SlowDisk:
    """Creating, writing and removing a file take 400 ms each."""

    def __init__(self):
        self.now_s = 0.0

    def write_bytes(self, path, data, *, sync):
        self.now_s += 0.8

    def unlink(self, path):
        self.now_s += 0.4


@pytest.mark.parametrize(
    ("rejected_checks", "is_offline"),
    [((), False), ((20, 50), False), (range(10, 60), True)],
    ids=["only appends", "rare changes", "a retried segment roll"],
)
def test_slow_disk_goes_offline_only_if_it_keeps_rejecting_changes(rejected_checks, is_offline):
    slow, failures = SlowDisk(), []
    disk = DiskHealth("/slow", slow, lambda: slow.now_s)
    directory = SimpleNamespace(health=disk)
    directories = SimpleNamespace(online=lambda: [directory, SimpleNamespace(health=None)])
    logs = SimpleNamespace(directories=directories, fail=lambda _, error: failures.append(error))
    watch = DiskWatch(logs, [], metadata_directory="/metadata", timeout_s=30)

    with contextlib.closing(disk):
        for check in range(60):
            disk.pending["append"] = slow.now_s - 0.3
            watch._check(directory, disk)
            wait_until(disk._probe.done)
            if check in rejected_checks:
                with pytest.raises(DiskStalled):
                    disk.admit()

    assert (watch.slow_paths, bool(failures)) == ({"/slow"}, is_offline)


def test_metadata_directory_counts_as_crawling_while_a_sync_stalls():
    slow = SlowDisk()
    disk = DiskHealth("/metadata", slow, lambda: slow.now_s)
    directory = SimpleNamespace(health=disk)
    logs = SimpleNamespace(directories=SimpleNamespace(online=lambda: [directory]))
    watch = DiskWatch(logs, [], metadata_directory="/metadata", timeout_s=30)
    disk.pending["round"] = slow.now_s

    crawling = []
    with contextlib.closing(disk):
        for _ in range(60):
            slow.now_s += 1
            watch._check(directory, disk)
            crawling.append(disk.is_crawling)

    assert crawling == [False] * 9 + [True] * 51


@pytest.mark.parametrize(
    ("isr", "other_failures", "is_offline"),
    [([1], [], False), ([1], [OSError()], False), ([1], [None], True), ([1, 2], [], True)],
    ids=["only replica", "other disk was given up", "other disk", "other replica"],
)
def test_blocked_event_loop_gives_up_a_disk_only_if_there_is_an_alternative(monkeypatch, isr, other_failures, is_offline):
    disks = [DiskHealth(f"/{index}", SlowDisk()) for index in range(1 + len(other_failures))]
    for disk, failure in zip(disks[1:], other_failures, strict=True):
        disk.failure = failure
    logs = SimpleNamespace(directories=SimpleNamespace(online=lambda: [SimpleNamespace(health=disk) for disk in disks]))
    DiskWatch(logs, [SimpleNamespace(registration=SimpleNamespace(isr=isr))], metadata_directory="/metadata", timeout_s=30)
    # The call returns after 40 waits of a second.
    waits = iter([False] * 40 + [True])
    monkeypatch.setattr(disk_health, "wait", lambda *_: SimpleNamespace(done=next(waits)))

    with pytest.raises(OSError, match="has not responded for 30 s") if is_offline else contextlib.nullcontext():
        assert disks[0].call(lambda: "done", is_sync=True) == "done"
    for disk in disks:
        disk.close()
