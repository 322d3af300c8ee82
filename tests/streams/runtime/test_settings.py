"""Streams settings reach the right clients, and none is ignored silently. The state directory is private and locked."""

import random
import tempfile

import pytest

from odradek.base.errors import SettingError, StartRefused
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.runtime.state.state_directory import StateDirectory, application_directory
from odradek.streams.settings import CACHE_BYTES, StreamsSettings

EXACTLY_ONCE = {"processing.guarantee": "exactly_once_v2"}


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"comit.interval.ms": 5}, "did you mean commit.interval.ms"),
        ({"producer.linger.m": 5}, "did you mean producer.linger.ms"),
        ({"consumer.linger.ms": 5}, "no setting"),
        ({"processing.guarantee": "exactly_once"}, "exactly_once_v2"),
        ({"default.key.serde": "x.Y"}, "pass key= and value="),
        ({"rack.aware.assignment.strategy": "min_traffic"}, "not supported"),
        ({"enable.auto.commit": True}, "controls this client setting"),
        ({"group.id": "other"}, "controls this client setting"),
        ({"transactional.id": "mine"}, "controls this client setting"),
        ({"restore.consumer.auto.offset.reset": "latest"}, "controls this client setting"),
        ({"consumer.isolation.level": "read_uncommitted"}, "needs isolation.level=read_committed.*at_least_once"),
        ({"acks": 1}, "needs acks=all.*at_least_once"),
        ({"producer.enable.idempotence": False}, "needs enable.idempotence=true.*at_least_once"),
        ({"commit.interval.ms": 20_000, "transaction.timeout.ms": 10_000}, "must be greater than commit.interval.ms"),
        ({"commit.interval.ms": 3_600_000}, "must be greater than commit.interval.ms.*at_least_once"),
        (EXACTLY_ONCE | {"transaction.timeout.ms": "soon"}, "transaction.timeout.ms"),
        ({"consumer.max.poll.records": 0}, "max.poll.records"),
        ({"application.id": "other"}, "contradicts"),
        ({"application.server": "host"}, "host:port"),
        ({"processing.exception.handler": "com.example.Mine"}, "'continue' or a function"),
        ({"rack.aware.assignment.tags": "zone"}, "client.tag.zone"),
        ({"cache.max.bytes.buffering": 1, "statestore.cache.max.bytes": 2}, "only one"),
    ],
)
def test_a_bad_setting_is_rejected(given, message):
    with pytest.raises(SettingError, match=message):
        StreamsSettings("shop", given)


def test_prefixes_select_clients():
    given = {"request.timeout.ms": 1, "consumer.request.timeout.ms": 2, "restore.consumer.request.timeout.ms": 3, "group.instance.id": "a"}
    settings = StreamsSettings("shop", given | EXACTLY_ONCE | {"cache.max.bytes.buffering": 7, "auto.offset.reset": "latest"})
    main, restore = settings.main_consumer("c", 2), settings.changelog_consumer("restore", "c")
    clients = (settings.admin("c"), settings.producer("c", "t"), main, settings.changelog_consumer("global", "c"), restore)
    assert [one["request.timeout.ms"] for one in clients] == [1, 1, 2, 2, 3]
    assert (main["group.id"], main["group.instance.id"], main["auto.offset.reset"]) == ("shop", "a-2", "latest")
    assert (restore["isolation.level"], restore["auto.offset.reset"], "group.instance.id" in restore) == ("read_committed", "none", False)
    assert (settings.commit_interval_ms, settings[CACHE_BYTES]) == (100, 7)


@pytest.mark.parametrize("name", ["transaction.timeout.ms", "producer.transaction.timeout.ms"])
def test_the_transaction_timeout_reaches_the_producer(name):
    settings = StreamsSettings("shop", EXACTLY_ONCE | {name: 90_000, "commit.interval.ms": 20_000})
    assert settings.producer("c", "t")["transaction.timeout.ms"] == 90_000


@pytest.mark.parametrize(("interval_ms", "timeout_ms"), [(None, 10_000), (5_000, 10_000), (30_000, 60_000), (600_000, 900_000)])
def test_the_transaction_timeout_follows_a_long_commit_interval(interval_ms, timeout_ms):
    assert StreamsSettings("shop", {"commit.interval.ms": interval_ms}).producer("c", "t")["transaction.timeout.ms"] == timeout_ms


def test_instances_that_share_state_dir_get_separate_directories_and_find_them_again(tmp_path):
    settings, rng = StreamsSettings("shop", {"state.dir": tmp_path}), random.Random(1)
    first, second = StateDirectory(settings, rng), StateDirectory(settings, rng)
    assert (first.path != second.path, first.process_id != second.process_id) == (True, True)
    first.release()
    again = StateDirectory(settings, rng)
    assert (again.path, again.process_id) == (first.path, first.process_id)
    again.release()
    second.release()


def test_only_unlocked_and_old_task_directories_are_removed(tmp_path):
    directory = StateDirectory(StreamsSettings("shop", {"state.dir": tmp_path}), random.Random(1))
    held, recent, old = (directory.try_lock(TaskId(0, index)) for index in range(3))
    assert directory.try_lock(TaskId(0, 0)) is None
    recent.mark_used()
    recent.release()
    old.release()
    assert directory.remove_unused(1) == [TaskId(0, 2)]
    held.release()
    directory.release()


@pytest.mark.parametrize("kind", ["writable", "link"])
def test_the_default_directory_must_be_private(tmp_path, monkeypatch, kind):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    settings = StreamsSettings("shop", {})
    root = application_directory(settings).parent
    if kind == "link":
        root.symlink_to(tmp_path)
    else:
        root.mkdir()
        root.chmod(0o777)
    with pytest.raises(StartRefused, match="not a private directory"):
        StateDirectory(settings, random.Random(1))
