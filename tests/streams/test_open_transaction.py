"""Both sides of a store's backend equal a plain backend, for any order of operations."""

import random

import pytest

from odradek.streams.stores import open_transaction
from odradek.streams.stores.backend import MemoryBackend
from odradek.streams.stores.open_transaction import OpenTransaction

KEYS = [bytes([number]) for number in range(60)]


def started(*, is_queried):
    transaction = OpenTransaction(MemoryBackend())
    transaction.write((key, b"old") for key in KEYS)
    transaction.commit()
    transaction.is_queried = is_queried
    return transaction


def copy_of(backend):
    copy = MemoryBackend()
    copy.write(backend.scan(b"", None, len(KEYS)))
    return copy


@pytest.mark.parametrize("seed", range(20))
def test_task_sees_its_writes_and_queries_see_the_last_commit(seed):
    rng = random.Random(seed)
    transaction = started(is_queried=True)
    latest, committed = copy_of(transaction.committed), copy_of(transaction.committed)
    for step in range(500):
        entries = [(key, rng.choice([None, b"", b"%d" % step])) for key in rng.choices(KEYS, k=4)]
        start, end = sorted(rng.sample(KEYS, 2))
        page = start, rng.choice([end, None]), rng.randint(1, 40), rng.random() < 0.5
        match rng.choices(["put", "write", "delete_range", "scan", "commit"], [10, 10, 1, 1, 2])[0]:
            case "put":
                transaction.get(rng.choice([entries[0][0], start]))
                transaction.put(*entries[0])
                latest.put(*entries[0])
            case "write":
                transaction.write(iter(entries))
                latest.write(entries)
            case "delete_range":
                transaction.delete_range(start, end)
                latest.delete_range(start, end)
            case "scan":
                assert transaction.scan(*page) == latest.scan(*page)
            case "commit":
                transaction.commit()
                committed = copy_of(latest)
                assert transaction.size_bytes == 0
        assert list(map(transaction.get, KEYS)) == list(map(latest.get, KEYS))
        assert transaction.get_many(KEYS[::2]) == latest.get_many(KEYS[::2])
        assert transaction.committed.get_many(KEYS) == committed.get_many(KEYS)
        assert transaction.committed.scan(*page) == committed.scan(*page)


def test_store_without_queries_saves_no_entries():
    transaction = started(is_queried=False)
    transaction.put(KEYS[0], b"new")
    assert transaction.is_commit_readable

    transaction.scan(b"", None, 1)

    assert (transaction.is_commit_readable, transaction.size_bytes) == (False, 0)
    transaction.commit()
    assert (transaction.is_commit_readable, transaction.committed.get(KEYS[0])) == (True, b"new")


@pytest.mark.parametrize("is_range", [False, True])
def test_large_step_makes_the_commit_unreadable_instead_of_using_memory(monkeypatch, is_range):
    monkeypatch.setattr(open_transaction, "SAVED_BYTES_MAX", 1_000)
    transaction = started(is_queried=True)

    if is_range:
        transaction.delete_range(b"", b"\xff")
    else:
        for key in KEYS:
            transaction.put(key, None)

    assert (transaction.is_commit_readable, transaction.size_bytes) == (False, 0)
    assert transaction.scan(b"", None, 1) == []
