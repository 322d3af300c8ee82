"""Measures the CPU time of an Iceberg commit, including maintenance, as a table ages: `python -m benchmarks.iceberg_commits`.

It runs the node's conversion, commit and maintenance code on a local warehouse, without a broker. The table has the default retention, and
each commit counts as one minute. It fails if the last 100 commits cost more than twice as much as the 100 around the 100th.
"""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
import time
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from statistics import mean

import pyarrow as pa

from odradek.iceberg.keyed_records import KeyedRecords
from odradek.tables.catalog import catalog_properties
from odradek.tables.iceberg_table import IcebergTable
from odradek.tables.layout import Form, Layout
from odradek.tables.log_position import LogPosition
from odradek.tables.maintenance import Maintenance
from odradek.tables.record_columns import KEY_ID, RAW_SCHEMA

HOUR_MS = 3_600_000
LOAD_RECORDS = 250_000


def commit(table: IcebergTable, keys: Sequence[int]) -> None:
    stored = table.positions()
    start = stored[0].next_offset if stored else 0
    records = [
        {"partition": 0, "offset": offset, "timestamp": offset, "key": b"%d" % key, "value": b'{"id": %d, "cents": %d}' % (key, offset)}
        for offset, key in enumerate(keys, start)
    ]
    raw, end = pa.Table.from_pylist(records, RAW_SCHEMA), {0: LogPosition(start + len(keys))}
    layout = table.layout or Layout.chosen(keys=Form.AUTO, values=Form.AUTO, sample=[raw.slice(0, 100)])
    if table.is_keyed:
        keyed = KeyedRecords(raw, None, None, has_one_partition=True)
        table.append(layout.arranged(keyed.records).append_column(KEY_ID, keyed.key_ids), stored, end, upserts=keyed.upserts)
    else:
        table.append(layout.arranged(raw), stored, end)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commits", type=int, default=5_000)
    parser.add_argument("--records", type=int, default=100, help="the records in each commit")
    parser.add_argument("--keys", type=int, default=0, help="update random rows of a keyed table of this size")
    options = parser.parse_args()
    rng, maintenance, costs_s = random.Random(1), Maintenance(), []
    last_hour_ms: deque[int] = deque(maxlen=60)
    with tempfile.TemporaryDirectory() as folder:
        table = IcebergTable(catalog_properties(folder, "", {}), "kafka", "orders", "id", is_keyed=bool(options.keys))
        for start in range(0, options.keys, LOAD_RECORDS):
            commit(table, range(start, min(start + LOAD_RECORDS, options.keys)))
        for number in range(1, options.commits + 1):
            last_hour_ms.append(time.time_ns() // 1_000_000)
            started_s = time.process_time()
            commit(table, [rng.randrange(options.keys or 1 << 30) for _ in range(options.records)])
            assert table.table is not None
            while maintenance.run_if_due(table.table, last_hour_ms[0] + HOUR_MS):
                pass
            costs_s.append(time.process_time() - started_s)
            if number in (150, options.commits) or number % 500 == 0:
                counts = f"{len(table.table.snapshots())} snapshots, {len(list(Path(folder).rglob('*.*')))} files"
                print(f"commits {max(1, number - 99)} to {number}: {mean(costs_s[-100:]) * 1_000:.0f} ms each, {counts}", flush=True)
        assert table.table is not None
        assert table.table.scan().count() == (options.keys or options.commits * options.records), "the table has every row"
    return int(len(costs_s) > 150 and mean(costs_s[-100:]) > 2 * mean(costs_s[50:150]))


if __name__ == "__main__":
    sys.exit(main())
