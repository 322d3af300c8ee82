"""The first snapshot of a view of topics comes from its state stores, and equals the topic's rows."""

import asyncio
from contextlib import closing

import pytest

from odradek.sql import subscribe
from odradek.sql.runtime.followed.change_feed import HistoryLimit
from odradek.sql.serving.reads.followers import current_rows, following, stored_rows
from odradek.sql.serving.subscriptions import reader
from tests.sql.serving.subscriptions.support import Copy, next_batch
from tests.support.polling import TIMEOUT_S, wait_until


@pytest.fixture
def found(monkeypatch):
    """What each new reader has got from the stores."""
    results = []

    async def noted_rows(*arguments):
        results.append(await stored_rows.stored_rows(*arguments))
        return results[-1]

    monkeypatch.setattr(current_rows, "stored_rows", noted_rows)
    monkeypatch.setattr(reader, "HISTORY_FOR_SNAPSHOT", HistoryLimit(spare_offsets=0, offsets_per_row=1))
    monkeypatch.setattr(following, "HISTORY_FOR_SNAPSHOT", reader.HISTORY_FOR_SNAPSHOT)
    monkeypatch.setattr(stored_rows, "PAGE_ENTRIES", 2)
    return results


def commit(sql, table, view, rows):
    table.commit(rows)
    sql.execute(f"REFRESH MATERIALIZED VIEW {view}")


def fill(sql, table, view):
    for n in range(1, 4):
        commit(sql, table, view, {key: {"team": team, "n": n} for key, team in enumerate("abcde")})


def snapshot_of(subscription):
    copy = Copy()
    copy.apply(next_batch(subscription))
    return copy


@pytest.mark.parametrize(("options", "key"), [("PARTITIONS = 1", "team"), ("PARTITIONS = 3", "team, CAST(length(team) AS DECIMAL(4, 2))")])
def test_first_snapshot_skips_the_history(server, sql, table, found, options, key):
    view = f"{table.name}_sums"
    sql.execute(f"CREATE MATERIALIZED VIEW {view} WITH ({options}) AS SELECT team, SUM(n) AS total FROM {table.name} GROUP BY {key}")
    fill(sql, table, view)

    with subscribe(server.url, view) as subscription:
        copy = snapshot_of(subscription)
        assert sorted(copy.rows.elements()) == [(team, 3) for team in "abcde"]
        table.commit({0: {"team": "a", "n": 9}, 1: None})
        batches = copy.follow_until(subscription, [("a", 9), ("c", 3), ("d", 3), ("e", 3)])

    assert not any(batch.is_snapshot for batch in batches)
    assert found[0].ends == found[0].floor
    assert sum(found[0].ends) > 15
    sql.execute(f"DROP MATERIALIZED VIEW {view}")


def test_first_snapshot_is_one_commit_although_the_view_changes_between_pages(server, sql, table, view, found, monkeypatch):
    fill(sql, table, view)
    pages, changes = stored_rows._Stores.pages, [{0: None, 4: {"team": "e", "n": 7}}, {1: {"team": "b", "n": 8}, 2: {"team": "f", "n": 9}}]

    async def changing_pages(stores):
        async for page in pages(stores):
            yield page
            if changes and found_passes:
                await asyncio.wait_for(asyncio.to_thread(commit, sql, table, view, changes.pop()), TIMEOUT_S)
        found_passes.append(stores)

    # The first pass only counts the rows.
    found_passes = []
    monkeypatch.setattr(stored_rows._Stores, "pages", changing_pages)

    with subscribe(server.url, view) as subscription:
        assert sorted(snapshot_of(subscription).rows.elements()) == [("b", 8), ("d", 3), ("e", 7), ("f", 9)]

    assert found[0].ends < found[0].floor


def test_wrong_result_that_the_view_holds_back_reaches_no_subscriber(server, sql, table, found):
    view = f"{table.name}_ratios"
    sql.execute(f"CREATE MATERIALIZED VIEW {view} AS SELECT team, SUM(6 / n) AS ratio FROM {table.name} GROUP BY team")
    fill(sql, table, view)
    table.commit({0: {"team": "a", "n": 0}, 1: {"team": "b", "n": 1}})
    (runner,) = [runner for runner in server.engine.queries.runners.values() if runner.view and runner.view.name == view.upper()]
    wait_until(lambda: runner.view.is_output_held)

    with subscribe(server.url, view, allow_incomplete=True) as subscription:
        assert sorted(snapshot_of(subscription).rows.elements()) == [(team, 2) for team in "abcde"]

    assert found == [None]
    sql.execute(f"DROP MATERIALIZED VIEW {view}")


def test_stores_that_lack_a_commit_are_not_used(server, sql, table, view, found, monkeypatch):
    """That is so on a server that has yet to learn that another one runs its tasks."""
    fill(sql, table, view)
    decode = stored_rows.decode_offset_metadata
    monkeypatch.setattr(stored_rows, "decode_offset_metadata", lambda text: (0, {name: end + 1 for name, end in decode(text)[1].items()}))
    monkeypatch.setattr(stored_rows, "_WAIT_S_MAX", 0.2)

    with subscribe(server.url, view) as subscription:
        assert sorted(snapshot_of(subscription).rows.elements()) == [(team, 3) for team in "abcde"]

    assert found == [None]


def test_emit_changes_skips_the_history(sql, table, view, found):
    fill(sql, table, view)

    with closing(sql.execute(f"SELECT team, total FROM {view} WHERE team < 'c' EMIT CHANGES")) as result:
        rows = iter(result)
        table.commit({0: {"team": "a", "n": 9}})
        assert (sorted([next(rows), next(rows)]), next(rows)) == ([("a", 3), ("b", 3)], ("a", 9))

    assert found[0] is not None
