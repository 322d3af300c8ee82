"""An outer stream join without a grace period emits rows that later matches contradict, so its creation warns."""

import pytest

from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.testing.engine import MemoryEngine


@pytest.mark.parametrize("head", ["CREATE STREAM joined AS", "INSERT INTO sink"])
@pytest.mark.parametrize(
    ("kind", "grace", "warns"), [("LEFT", "", True), ("RIGHT", "", True), ("LEFT", "GRACE PERIOD 1 MINUTE", False), ("INNER", "", False)]
)
def test_outer_join_warns_when_it_has_no_grace_period(head, kind, grace, warns):
    engine = MemoryEngine()
    for name in ("a", "b", "sink"):
        engine.run(f"CREATE STREAM {name} (k INT KEY, v INT) WITH (KAFKA_TOPIC='{name}', FORMAT='JSON', PARTITIONS=1)")
    statement = engine.parse(f"{head} SELECT a.k AS k, b.v AS v FROM a {kind} JOIN b WITHIN 1 HOUR {grace} ON a.k = b.k")

    notices = plan_command(statement, "", engine.catalog, engine.environment, 9).notices

    assert ["add GRACE PERIOD" in one for one in notices] == [True] * warns
