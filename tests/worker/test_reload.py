"""`--reload` of `odradek worker run` and `odradek streams run`, with real processes."""

import re
import signal

import pytest

from odradek.client.blocking import Admin
from tests.support.polling import wait_until
from tests.worker.programs import started

PROGRAMS = {
    "worker": """
from odradek.worker import Worker
from .labels import LABEL
worker = Worker(lambda record: print(LABEL, record.offset), "{topic}", group_id="{topic}")
""",
    "streams": """
from odradek.streams import Streams
from .labels import LABEL
settings = {{"processing.guarantee": "at_least_once", "commit.interval.ms": 3_600_000, "session.timeout.ms": 600_000}}
app = Streams("{topic}", settings | {{"state.dir": "state"}})
app.stream("{topic}").group_by_key().count("counts", emit="each").to_stream().foreach(lambda count: print(LABEL, count - 1))
""",
}


@pytest.mark.parametrize("command", PROGRAMS)
def test_a_program_commits_before_each_reload_and_survives_a_syntax_error(command, cluster, orders, tmp_path):
    package = tmp_path / "shop"
    package.mkdir()
    (package / "__init__.py").touch()
    (package / "billing.py").write_text(PROGRAMS[command].format(topic=orders.name))
    labels = package / "labels.py"
    labels.write_text("LABEL = 'old'")
    with started(tmp_path, ["-m", "odradek", command, "run", "shop/billing.py", "--reload", "-b", cluster.bootstrap]) as program:
        orders.send("{}", key="a")
        program.wait_for("old 0")
        labels.write_text("LABEL = (")
        program.wait_for("exited with code 1; waiting for a change")
        assert "shop/labels.py:1: LABEL = (" in program.output
        orders.send("{}", key="a")
        labels.write_text("LABEL = 'new'")
        program.wait_for("new 1")
        program.signal(signal.SIGINT)
        assert program.exit_code() == 0
    assert re.findall(r"^(?:old|new) \d", program.output, re.MULTILINE) == ["old 0", "new 1"]
    assert committed(cluster, orders.name) == 2


def test_the_program_stops_when_the_reloader_is_killed(cluster, orders, tmp_path):
    (tmp_path / "billing.py").write_text(PROGRAMS["worker"].replace("from .labels import LABEL", "LABEL = 'old'").format(topic=orders.name))
    with started(tmp_path, ["-m", "odradek", "worker", "run", "billing", "--reload", "-b", cluster.bootstrap]) as program:
        orders.send("{}")
        program.wait_for("old 0")
    wait_until(lambda: "the worker has stopped" in program.output)


def committed(cluster, group):
    with Admin(cluster.bootstrap) as admin:
        return sum(offset.offset for offset in admin.committed_offsets([group]).all()[group].values())


@pytest.fixture(autouse=True)
def unbuffered_children(monkeypatch):
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")
