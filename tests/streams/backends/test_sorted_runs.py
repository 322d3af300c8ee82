"""Scattered writes go to sorted runs, which no reader can tell from writes in place."""

import json
import random
import shutil
from contextlib import closing

import pytest

from odradek.streams.backends.sorted_runs.database import RunsDatabase
from odradek.streams.backends.sorted_runs.run import Run
from odradek.streams.backends.sqlite import SqliteDatabase
from odradek.streams.stores.backend import MemoryBackend
from tests.streams.backends.tiny_runs import use_tiny_runs

KEYS = [b"", *(b"%d" % number for number in range(150)), b"7\0", b"7\0\0"]
ALL = (b"", None, 1_000)


def random_call(rng):
    def entry():
        return rng.choice(KEYS), rng.choice([None, b"", rng.randbytes(2), rng.randbytes(2)])

    start, end = sorted(rng.sample(KEYS, 2))
    bounds = sorted(rng.sample(KEYS, 2 * rng.randrange(6)))
    calls = {
        30: ("get", rng.choice(KEYS)),
        5: ("get_many", rng.sample(KEYS, rng.randrange(20))),
        31: ("put", *entry()),
        25: ("write", [entry() for _ in range(rng.randrange(9))]),
        3: ("scan", start, rng.choice([None, end]), rng.randint(1, 9), rng.random() < 0.5),
        2: ("scan_many", list(zip(bounds[::2], bounds[1::2], strict=True)), rng.randint(1, 9)),
        2.5: ("scan_each", list(zip(bounds[::2], bounds[1::2], strict=True)), rng.randint(1, 4)),
        0.3: ("delete_range", start, end),
    }
    return rng.choices(list(calls.values()), list(calls))[0]


@pytest.mark.parametrize("seed", range(3))
def test_merges_with_loads_rollbacks_and_crashes_keep_the_latest_writes(tmp_path, monkeypatch, seed):
    use_tiny_runs(monkeypatch)
    rng, model, saved, run_counts = random.Random(seed), MemoryBackend(), [], set()
    (directory := tmp_path / "0").mkdir()
    database = RunsDatabase(directory, ["store"])
    for step in range(1, 4_000):
        backend, (method, *arguments) = database.backend("store"), random_call(rng)
        assert getattr(backend, method)(*arguments) == getattr(model, method)(*arguments), (step, method, arguments)
        run_counts.add(len(backend.runs))
        if (chance := rng.random()) < 0.05:
            database.commit(b"")
            saved = model.scan(*ALL)
        elif chance < 0.055:
            database.start_loading()
        elif chance < 0.07:
            if (ending := rng.choice(["rollback", "stop", "crash"])) == "rollback":
                database.rollback()
            elif ending == "stop":
                database.close()
                database = RunsDatabase(directory, ["store"])
            else:
                directory = shutil.copytree(directory, tmp_path / str(step))
                database.close()
                database = RunsDatabase(directory, ["store"])
            model = MemoryBackend()
            model.write(saved)
    assert database.backend("store").scan(*ALL) == model.scan(*ALL)
    assert run_counts >= set(range(5))
    database.close()


@pytest.fixture(scope="module")
def large_store(tmp_path_factory):
    """It has the layout of the releases without runs."""
    directory = tmp_path_factory.mktemp("large")
    with closing(SqliteDatabase(directory, ["store"])) as database:
        database.backend("store").write((b"%08d" % number, bytes(40)) for number in range(100_000))
        database.commit(b"released")
    return directory


@pytest.fixture
def database(large_store, tmp_path):
    with closing(RunsDatabase(shutil.copytree(large_store, tmp_path / "copy"), ["store"])) as database:
        assert database.checkpoint() == b"released"
        yield database


def update(database, numbers, value=b"new", ranges_per_commit=0):
    backend = database.backend("store")
    for first in range(0, len(numbers), 1_000):
        backend.write((b"%08d" % number, value) for number in numbers[first : first + 1_000])
        backend.scan_many([(b"x%04d" % number, b"x%04dz" % number) for number in range(ranges_per_commit)], 1)
        database.commit(b"latest")
    return backend


SCATTERED = random.Random(1).sample(range(100_000), 10_000)


def test_scattered_writes_leave_the_table_unchanged_until_reads_pay_for_the_merge(database):
    backend = update(database, SCATTERED)
    key = b"%08d" % SCATTERED[-1]
    in_table = SqliteDatabase.backend(database, "store")
    assert (backend.get(key), in_table.get(key)) == (b"new", bytes(40))
    for _ in range(20):
        assert backend.scan(key, None, 1_000)[0] == (key, b"new")
    assert (backend.runs, in_table.get(key)) == ([], b"new")


@pytest.mark.parametrize(
    "load",
    [
        {"numbers": range(100_000, 110_000)},
        {"numbers": [number % 5_000 for number in SCATTERED]},
        {"numbers": SCATTERED, "value": bytes(600)},
        {"numbers": SCATTERED, "ranges_per_commit": 500},
    ],
    ids=["ascending keys", "hot keys", "large values", "many ranges"],
)
def test_writes_that_gain_nothing_from_runs_stay_in_place(database, load):
    assert update(database, **load).runs == []


@pytest.mark.parametrize("ending", ["rollback", "stop"])
def test_lookups_after_a_rollback_or_a_stop_read_only_the_table_that_has_their_key(database, ending, monkeypatch):
    update(database, SCATTERED).put(b"uncommitted", b"")
    if ending == "stop":
        database.close()
        database = RunsDatabase(database.directory, ["store"])
    else:
        database.rollback()
    with closing(database):
        backend = database.backend("store")
        assert backend.runs
        monkeypatch.setattr(Run, "get", lambda *_: pytest.fail("a run was read"))
        monkeypatch.setattr(Run, "key_pages", lambda *_: pytest.fail("the filter was built again"))
        assert backend.get(b"%08d" % SCATTERED[0]) == b"new"


def test_a_reader_that_ignores_runs_does_not_get_their_checkpoint(database):
    update(database, SCATTERED)
    assert database.checkpoint() == b"latest"
    ((topic, _, store, *_),) = json.loads(SqliteDatabase.checkpoint(database))
    assert (topic, store) == ("", "with sorted runs")
