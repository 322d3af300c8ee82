"""Flink reads followed tables and views with the definitions that `odradek sql definition` prints, and must equal PostgreSQL."""

import re
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from harness import job
from shop import RELATIONS, followed_shop, guide_line

JOB = Path(__file__).with_name("database_job.py")
REVENUE = guide_line("SELECT shop")
_CHANGE = re.compile(r'\{"before":(?:null,"after":(.*)|(.*),"after":null),"op":"[cd]"\}')


def prepare(name, relations):
    """Return the job's folder, and a function that adds up the changes which the job has written."""
    folder = shop.directory / name
    folder.mkdir()
    definitions = shop.definitions("flink", relations)
    connection = "".join(f"/*\n{line}\n*/" for line in definitions["orders"].splitlines() if line.startswith("  'properties."))
    definitions["revenue"] = f"{connection} CREATE TEMPORARY VIEW revenue AS {REVENUE}"
    for relation, text in definitions.items():
        (folder / f"{relation}.sql").write_text(text, encoding="utf-8")
    shop.kafka.run("topic", "create", *(f"results-{name}-{relation}" for relation in definitions), "--partitions", 1)
    readers = {relation: stack.enter_context(shop.kafka.reader(f"results-{name}-{relation}")) for relation in definitions}

    def rows_by_relation():
        if flink.poll() is not None:
            raise SystemExit("FAILED: the Flink job exited")
        return {relation: added_up(read()) for relation, read in readers.items()}

    return folder, rows_by_relation


def added_up(records):
    counts = Counter()
    for record in records:
        added, retracted = _CHANGE.fullmatch(record.value.decode()).groups()
        counts[added or retracted] += 1 if added else -1
    return [row for row, count in counts.items() for _ in range(abs(count))]


with followed_shop() as shop, ExitStack() as stack:
    shop.database.execute(
        f"CREATE FUNCTION revenue() RETURNS TABLE (shop text, orders bigint, total numeric) LANGUAGE sql AS $${REVENUE}$$"
    )
    first, first_rows = prepare("first", RELATIONS)
    with job(JOB, first) as flink:
        shop.await_equal("Flink has the rows of each table and view", first_rows)
        shop.change_rows()
        shop.await_equal("it follows updates and deletes", first_rows)
        shop.maintain()
        shop.change_rows()
        shop.await_equal("it follows VACUUM FULL, CLUSTER, and dropped, added and widened columns", first_rows)
    print("killed the job", flush=True)

    shop.change_rows()
    shop.compact()
    with job(JOB, first) as flink:
        shop.await_equal("it continues from its checkpoint after a compaction", first_rows)

    shop.migrate()
    second, second_rows = prepare("second", ["orders", "lines", "visits", "totals_avro"])
    with job(JOB, second) as flink:
        shop.await_equal("a new job reads the compacted topics, with renamed and retyped columns", second_rows)
