"""TRUNCATE and the rows that its transaction inserts take effect together."""

import asyncio

import psycopg
import pytest

from odradek.client import Admin, AdminClient, OperationTimedOut
from odradek.sql.engines.adhoc.topics import Topics


def run(port, text):
    """Return the values of the result's only column."""
    with psycopg.connect(host="127.0.0.1", port=port, user="ada", dbname="standard") as connection:
        cursor = connection.execute(text)
        return [n for (n,) in cursor] if cursor.description else None


@pytest.mark.parametrize("new_rows", [[3], [3, 4]])
def test_query_during_the_commit_of_truncate_sees_only_the_new_rows(kafka, port, monkeypatch, new_rows):
    table, seen, delete_records = f"reloaded_{len(new_rows)}", [], AdminClient.delete_records

    async def query_and_delete(admin, offsets):
        seen.append(await asyncio.to_thread(run, port, f"SELECT n FROM {table} ORDER BY n"))
        return await delete_records(admin, offsets)

    async def group_ids():
        async with Admin(kafka.bootstrap) as admin:
            return str(await admin.list_groups())

    run(port, f"CREATE TABLE {table} (n int); INSERT INTO {table} VALUES (1), (2)")
    monkeypatch.setattr(AdminClient, "delete_records", query_and_delete)
    run(port, f"TRUNCATE {table}; INSERT INTO {table} VALUES " + ", ".join(f"({n})" for n in new_rows))

    assert seen == [new_rows]
    assert run(port, f"SELECT n FROM {table} ORDER BY n") == new_rows
    assert table not in asyncio.run(group_ids())


def test_old_rows_stay_hidden_if_their_deletion_fails(port, monkeypatch):
    async def time_out(admin, offsets):
        raise OperationTimedOut("no response")

    with psycopg.connect(host="127.0.0.1", port=port, user="ada", dbname="standard", autocommit=True) as connection:
        connection.execute("CREATE TABLE undeleted (n int); INSERT INTO undeleted VALUES (1), (2)")
        monkeypatch.setattr(AdminClient, "delete_records", time_out)
        with pytest.raises(psycopg.Error, match="may not have deleted the old ones"):
            connection.execute("TRUNCATE undeleted; INSERT INTO undeleted VALUES (3)")
        assert connection.execute("SELECT n FROM undeleted").fetchall() == [(3,)]


@pytest.mark.parametrize(("columns", "rows"), [("n", [3, 4]), ("sum(n)", [7])])
def test_query_starts_again_if_truncate_deletes_the_rows_that_it_was_about_to_read(port, monkeypatch, columns, rows):
    table, fetches = f"overtaken_{len(rows)}", Topics.fetches

    def truncate_and_fetch(*arguments):
        monkeypatch.undo()
        run(port, f"TRUNCATE {table}; INSERT INTO {table} VALUES (3), (4)")
        return fetches(*arguments)

    run(port, f"CREATE TABLE {table} (n int); INSERT INTO {table} VALUES (1), (2)")
    monkeypatch.setattr(Topics, "fetches", truncate_and_fetch)

    assert run(port, f"SELECT {columns} FROM {table}") == rows
