"""Generated queries and transactions that PostgreSQL, MySQL and SQLite all run, and the check against their commits."""

import json
from collections import Counter

from odradek.client import TopicPartition
from odradek.client.blocking import Consumer

# No query reads `notes`.
TABLES = ("accounts", "orders", "notes")
COLUMNS = "id INT PRIMARY KEY, k INT, x INT"
KEYS = 24


def _relation(rng, depth, inputs=TABLES[:2], may_join=True):
    """Every relation has the columns id, k and x."""
    if not depth:
        return rng.choice(inputs)
    left, right = _relation(rng, depth - 1, inputs), _relation(rng, rng.randrange(depth), inputs)
    on = rng.choice(["l.k = r.k", "l.k = r.id", "l.id = r.id", "l.k = r.k AND l.x < r.x"])
    aggregate = rng.choice(["SUM(x)", "MIN(x)", "MAX(x)", "COUNT(DISTINCT x)"])
    ranked = f"SELECT id, k, x, {rng.choice(['RANK', 'DENSE_RANK'])}() OVER (PARTITION BY k ORDER BY COALESCE(x, 0)) AS n FROM {left} l"
    forms = [
        f"SELECT id, k, x FROM {left} l WHERE x % {rng.randint(2, 5)} <> 0",
        f"SELECT l.id, r.k, l.x - r.x AS x FROM {left} l {rng.choice(['INNER', 'LEFT', 'LEFT'])} JOIN {right} r ON {on}",
        f"SELECT COUNT(*) AS id, k, {aggregate} AS x FROM {left} l GROUP BY k",
        f"SELECT COUNT(*) AS id, MAX(k) AS k, SUM(x) AS x FROM {left} l",
        f"SELECT id, k, x FROM {left} l WHERE {rng.choice(['', 'NOT'])} EXISTS (SELECT 1 FROM {right} r WHERE l.k = r.id)",
        f"SELECT id, k, x FROM {left} l {rng.choice(['UNION', 'UNION ALL', 'EXCEPT'])} SELECT id, k, x FROM {right} r",
        f"SELECT id, k, x FROM ({ranked}) ranked WHERE n <= {rng.randint(1, 3)}",
    ]
    return f"({rng.choice([form for form in forms if may_join or ' JOIN ' not in form])})"


def relation_query(rng, inputs, *, may_join=True):
    """One operation on tables or views that have the columns id, k and x."""
    return _relation(rng, 1, inputs, may_join)[1:-1]


def query(rng):
    return _relation(rng, rng.randint(1, 2))[1:-1]


def first_rows(table):
    return f"INSERT INTO {table} VALUES " + ", ".join(f"({key}, {key % 5}, {key * 10})" for key in range(KEYS))


def transaction(rng):
    """Return the statements of a transaction that cannot fail."""
    statements = []
    for _ in range(rng.randint(1, 4)):
        table, (key, other), amount = rng.choice(TABLES), rng.sample(range(KEYS), 2), rng.randint(1, 999)
        delete, group = f"DELETE FROM {table} WHERE id = {key}", rng.choice(["NULL", *range(6)])
        insert = [delete, f"INSERT INTO {table} VALUES ({key}, {group}, {amount})"]
        transfer = [f"UPDATE {table} SET x = x {sign} {amount} WHERE id = {one}" for sign, one in (("-", key), ("+", other))]
        many = [f"UPDATE {table} SET x = x + {amount} WHERE id % 3 = {key % 3}"]
        key_change = [delete, f"UPDATE {table} SET id = {key} WHERE id = {other}"]
        statements += rng.choice([insert, insert, insert, transfer, many, key_change, [delete]])
    return statements


def result(rows):
    return Counter(tuple(None if value is None else int(value) for value in row) for row in rows)


def check_order(seen, commits, what):
    """Each result must be that of a commit, not of an earlier one than the result before, and the last must be current."""
    position = 0
    for number, one in enumerate(seen):
        assert one in commits, f"{what}: result {number} of {len(seen)} never existed: {one}"
        assert one in commits[position:], f"{what}: result {number} goes back from commit {position} to {commits.index(one)}"
        position = commits.index(one, position)
    assert (seen[-1] if seen else Counter()) == commits[-1], f"{what}: stopped at commit {position} of {len(commits) - 1}"


def committed_results(bootstrap, topic):
    """The rows of a topic with one partition after each Kafka transaction. A commit marker leaves a gap in the offsets."""
    results, rows, next_offset = [], {}, None
    with Consumer(bootstrap, {"isolation.level": "read_committed", "auto.offset.reset": "earliest"}) as consumer:
        consumer.assign([partition := TopicPartition(topic, 0)])
        while consumer.lag().get(partition) != 0:
            for record in consumer.get_many(timeout_s=0.1):
                if next_offset not in (None, record.offset):
                    results.append(result(filter(None, rows.values())))
                rows[record.key], next_offset = record.value and json.loads(record.value).values(), record.offset + 1
    return [*results, result(filter(None, rows.values()))]
