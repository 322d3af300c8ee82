"""A server runs its existing views without the planner, wherever their plans are stored."""

import asyncio

import msgspec
import pytest

from odradek.sql import connect
from odradek.sql.engines.streaming.environment import VIEW_PLAN
from odradek.sql.engines.views.planning import plan_view
from odradek.sql.language.syntax.parser import parse
from odradek.sql.runtime.ddl import view_commands
from odradek.sql.runtime.server import writer
from odradek.sql.runtime.server.plan_archive import PlanArchive
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.serving.sessions.engine import Engine
from tests.sql.serving.sessions.test_materialized_views import produce
from tests.support.sql_server import FAST

# Releases without stored plans gave NTILE another step.
TOTALS = """CREATE MATERIALIZED VIEW totals AS
    SELECT g, SUM(n * tile) AS total FROM (SELECT g, n, NTILE(1) OVER (ORDER BY id) AS tile FROM t) tiled GROUP BY g;"""


@pytest.mark.parametrize("origin", ["command", "earlier release", "queries file", "queries file of an earlier release"])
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

    def by_first_rules(*arguments, **options):
        return plan_view(*arguments, **options | {"keeps_first_rules": True})

    with monkeypatch.context() as release:
        if "earlier release" in origin:
            release.setattr(writer, "plan_change", without_plan)
            release.setattr(view_commands, "plan_view", by_first_rules)
            release.setattr(PlanArchive, "note", lambda *arguments: None)
        if "queries file" in origin:
            (tmp_path / "queries.sql").write_text(script)
            settings["ksql.queries.file"] = str(tmp_path / "queries.sql")
        else:
            with connect(bootstrap=broker.bootstrap, settings=service) as sql:
                sql.execute(script)
        assert asyncio.run(total_after(1)) == [(1,)]
    assert asyncio.run(total_after(2)) == [(3,)]

    monkeypatch.delattr(view_commands, "_new_plan")
    assert asyncio.run(total_after(3)) == [(6,)]
