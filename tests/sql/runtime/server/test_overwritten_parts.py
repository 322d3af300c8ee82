"""A start omits the migrations, sink replacements and transfers that later ones have overwritten."""

import random
from dataclasses import replace

import msgspec
import pytest

from odradek.changes.catalog import TableIdentity
from odradek.sql.engines.streaming.environment import TopicInfo
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import ColumnDefinition, SourceChange, TableDefinition
from odradek.sql.language.catalog.sinks import TargetTables
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.runtime.server.command_ledger import CommandLedger
from odradek.sql.runtime.server.command_summary import definitions_of
from odradek.sql.runtime.server.state import LATEST_RECORD_VERSION, CommandRecord, State, decide, replay
from odradek.sql.runtime.server.state_comparison import are_alike
from odradek.sql.testing.engine import MemoryEngine
from tests.sampling import random_seed

SINK = "CREATE OR REPLACE SINK copy FROM shop.orders INTO 'postgresql://app@host{}.example/copy'"


class History:
    """The commands of a source with two tables."""

    def __init__(self):
        self.environment = replace(MemoryEngine().environment, topic=lambda name: TopicInfo(1, 1) if name.startswith("shop.") else None)
        self.state, self.records, self.ledger = State(), [], CommandLedger()
        self.run("CREATE SOURCE shop FROM 'postgresql://app@db.example/shop'")
        self.migrate("orders")
        self.migrate("lines")

    def run(self, text, **fields):
        number = len(self.records)
        record = CommandRecord(
            odradek_version=LATEST_RECORD_VERSION, id=f"{number:08}" * 4, sequence=number, number=number, statement=text, **fields
        )
        if text:
            command = decide(self.state, parse_statement(text), record, self.environment, "prefix_", None).command
            record = msgspec.structs.replace(record, facts={} if command is None else command.facts)
        outcome = replay(self.state, record, self.environment, "prefix_")
        self.ledger.add(number, record, self.state, outcome)
        self.state = outcome.state
        self.records.append(record)

    def migrate(self, table, extra="note", cents="cents"):
        """`cents` keeps its id under any name, and `extra` is a new column."""
        ids = {"id": "1", cents: "2", extra: extra}
        definition = TableDefinition(
            schema="public",
            table=table,
            topic=f"shop.public.{table}",
            version=f"{extra} {cents}",
            columns=tuple(ColumnDefinition(name, name, "INTEGER", name == "id") for name in ids),
            identity=TableIdentity(table, ids),
        )
        self.run("", source_change=SourceChange(source="SHOP", changed=(definition,)))

    def start(self):
        """Replay the needed commands, check their result, and return their number."""
        needed, state = self.ledger.needed(0, keeps_revisions=False), State()
        for entry in needed:
            record = self.records[entry.offset]
            state = replay(replace(state, command_count=record.sequence), record, self.environment, "prefix_").state
        assert are_alike(definitions_of(state), definitions_of(self.state))
        self.ledger.forget({entry.offset for entry in self.ledger.entries} - {entry.offset for entry in needed})
        return len(needed)


STEPS = {
    "migration": lambda history, number: history.migrate("orders", f"extra{number}"),
    "sink": lambda history, number: history.run(SINK.format(number), sink_target=TargetTables("first") if number == 1 else None),
    "transfer": lambda history, number: history.run(f"ALTER SOURCE shop OWNER TO user{number}", owner=f"user{number}"),
}


def with_readers():
    history = History()
    history.run("CREATE MATERIALIZED VIEW revenue AS SELECT id, cents FROM shop.orders")
    history.run(SINK.format("first"))
    return history


@pytest.mark.parametrize("step", STEPS)
def test_start_replays_the_same_commands_after_ten_times_the_history(step):
    history, counts = with_readers(), []
    for numbers in (range(4), range(4, 40)):
        for number in numbers:
            STEPS[step](history, number)
        counts.append(history.start())

    assert counts[0] == counts[1]


def test_needed_commands_of_a_random_history_give_its_state():
    seed = random_seed()
    print("seed", seed)
    rng, history = random.Random(seed), History()
    for number in range(300):
        table, name, owner = rng.choice(["orders", "lines"]), f"v{rng.randrange(3)}", f"user{rng.randrange(3)}"
        extra, cents = f"extra{rng.randrange(3)}", rng.choice(["cents"] * 5 + ["price"])
        query = f"SELECT {rng.choice(['*', 'id, cents', f'id, {extra}'])} FROM shop.{table}"
        statements = [
            f"CREATE MATERIALIZED VIEW {name} AS {query}",
            f"CREATE OR REPLACE VIEW {name} AS {query}",
            f"DROP {rng.choice(['MATERIALIZED VIEW', 'VIEW'])} {name} CASCADE",
            f"CREATE INDEX ON shop.{table} ({extra})",
            f"ALTER {rng.choice(['SOURCE shop', 'SINK copy', f'MATERIALIZED VIEW {name}', f'VIEW {name}'])} OWNER TO {owner}",
            rng.choice([SINK.format(number)] * 5 + ["DROP SINK copy"]),
        ]
        if rng.random() < 0.4:
            history.migrate(table, extra, cents)
            continue
        try:
            history.run(rng.choice(statements), owner=owner, sink_target=rng.choice([None, TargetTables(extra)]))
        except SqlError:
            continue
        if number % 20 == 0:
            history.start()

    assert history.start() < len(history.records)
