"""A server runs its existing views without the planner, wherever their plans are stored."""

import asyncio

import msgspec
import pytest

from odradek.sql import connect
from odradek.sql.ddl import view_commands
from odradek.sql.engine.engine import Engine
from odradek.sql.planner.environment import VIEW_PLAN
from odradek.sql.server import writer
from odradek.sql.server.settings import SqlSettings
from odradek.sql.syntax.parser import parse
from tests.sql.engine.test_materialized_views import TOTALS, produce
from tests.support.sql_server import FAST


@pytest.mark.parametrize("origin", ["command", "earlier release", "queries file"])
def test_a_view_continues_without_the_planner(broker, service, tmp_path, monkeypatch, origin):
    topic, plan_change = f"{service['ksql.service.id']}in", writer.plan_change
    script = f"CREATE TABLE t (id INT PRIMARY KEY, g STRING, n INT) WITH (KAFKA_TOPIC='{topic}', FORMAT='JSON', PARTITIONS=1); {TOTALS}"
    settings = {"bootstrap.servers": broker.bootstrap, "state.dir": str(tmp_path), **FAST, **service}

    def without_plan(*arguments):
        record, outcome = plan_change(*arguments)
        facts = {name: value for name, value in record.facts.items() if name != VIEW_PLAN}
        return msgspec.structs.replace(record, odradek_version=3, facts=facts), outcome

    async def total_after(key):
        async with Engine(SqlSettings(settings), runs_all=True) as engine:
            await asyncio.to_thread(produce, broker, topic, (key, {"G": "a", "N": key}))
            for statement in parse("REFRESH MATERIALIZED VIEW totals; SELECT total FROM totals WHERE g = 'a'"):
                result = await engine.session().execute(statement)
            return result.complete

    if origin == "earlier release":
        monkeypatch.setattr(writer, "plan_change", without_plan)
    if origin == "queries file":
        (tmp_path / "queries.sql").write_text(script)
        settings["ksql.queries.file"] = str(tmp_path / "queries.sql")
    else:
        with connect(bootstrap=broker.bootstrap, settings=service) as sql:
            sql.execute(script)
    assert asyncio.run(total_after(1)) == [(1,)]

    monkeypatch.delattr(view_commands, "_new_plan")
    assert asyncio.run(total_after(2)) == [(3,)]
