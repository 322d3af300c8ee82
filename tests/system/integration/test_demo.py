"""`odradek demo` runs the whole platform, the commands that it suggests work, and it leaves nothing behind."""

import json
import os
import re
import shlex
import signal
import socket
import sqlite3
import subprocess
import sys
from contextlib import closing, contextmanager
from pathlib import Path

import psycopg
import pytest

from tests.console.harness import Session
from tests.support.polling import wait_until

ODRADEK = [sys.executable, "-m", "odradek"]
DOCS = Path(__file__).parents[3] / "docs"


@contextmanager
def demo(directory):
    environment = {**os.environ, "TMPDIR": str(directory)}
    with subprocess.Popen([*ODRADEK, "demo", "--free-ports"], stdout=subprocess.PIPE, text=True, env=environment) as process:
        try:
            yield process
        finally:
            process.terminate()


def read_until(process, text):
    lines = []
    for line in process.stdout:
        lines.append(line)
        if text in line:
            return "".join(lines)
    raise AssertionError(f"the demo exited after printing {lines}")


def take_the_tour(session, process):
    def page(path):
        return session.client.get(path).text

    def is_one_whole_pipeline(flow):
        parts = ("customer-spend", "Materialized view", "Share group", "oversized-report", "payments.dead")
        return flow.count("data-centered") == 1 and all(part in flow for part in parts) and "Unknown output" not in flow

    wait_until(lambda: page("flow"), accept=is_one_whole_pipeline)
    wait_until(lambda: page(""), accept=lambda text: "billing has 1 dead letter" in text and "cannot fully check" not in text)
    assert "cents" in page("topic/customer-spend/search?limit=1")
    assert ">ordered_at</th>" in page("topic/orders/search?columns=1&limit=1")

    sidebar = page("sql")
    assert "Reads: orders" in sidebar
    for topic in ("shipments", "customer-spend"):
        assert f"SELECT * FROM `{topic}` LIMIT 100;" in sidebar
    assert "shop-spend-changelog" not in sidebar
    for dialect in ("standard", "ksqldb"):
        assert "cents" in session.post("sql/run", {"sql": "SELECT * FROM `customer-spend` LIMIT 100;", "dialect": dialect}).text.lower()
    definition = page(re.search(r'Read by: shelf_revenue</p>\s*<p><a class="small" href="/c/local/([^"]*)">Definition', sidebar)[1])
    assert re.search(r"Reads:\s+orders.*Read by:\s+<a [^>]*>shelf_revenue</a>", definition, re.DOTALL)

    session.agree("topic/payments.dead/dead-letters/retry?group=billing", {"records": "0:0"}).raise_for_status()

    read_until(process, "The retry succeeded")
    assert "No dead letters are waiting" in page("topic/payments.dead/dead-letters?group=billing")


@pytest.mark.timeout(300)
def test_every_part_has_results_and_ctrl_c_cleans_up(tmp_path):
    with demo(tmp_path) as process:
        guide = read_until(process, "The console is at")
        orders, revenue = (
            subprocess.run([*ODRADEK, *shlex.split(line)], stdout=subprocess.PIPE, text=True, timeout=60, check=True).stdout
            for line in re.findall(r"^    odradek (.*)", guide, re.MULTILINE)
        )
        (oversized,) = tmp_path.glob("*/oversized.txt")

        assert json.loads(orders.splitlines()[0]).keys() == {"id", "customer", "product", "quantity", "cents", "ordered_at"}
        assert re.search(r"^\w+ +\d+ +[\d.]+$", revenue, re.MULTILINE)
        assert min(json.loads(line)["items"] for line in oversized.read_text().splitlines()) > 4
        url, query = re.search(r'^    psql (\S+) -c "(.*)"', guide, re.MULTILINE).groups()
        pages = (DOCS / "tour.md").read_text() + (DOCS / "console.md").read_text()
        with psycopg.connect(url, autocommit=True) as connection:
            for statement in (query, *re.findall(r"```sql\n(SELECT.*?)```", pages, re.DOTALL)):
                assert connection.execute(statement).fetchall()
            file, update = shlex.split(re.search(r"^    sqlite3 (.*)", guide, re.MULTILINE)[1])
            with closing(sqlite3.connect(file, timeout=60)) as database, database:
                assert database.execute(update).rowcount == 1
            wait_until(lambda: connection.execute("SELECT * FROM shelf_revenue WHERE shelf = 'window'").fetchall())
        session = Session(re.search(r"^  Console +(\S+)", guide, re.MULTILINE)[1] + "/c/local/")
        with closing(session.client):
            take_the_tour(session, process)

        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 0

    assert list(tmp_path.iterdir()) == []
    for port in set(re.findall(r"127\.0\.0\.1:(\d+)", guide)):
        socket.create_server(("127.0.0.1", int(port))).close()


def test_ctrl_c_during_the_start_cleans_up(tmp_path):
    with demo(tmp_path) as process:
        read_until(process, "Starting")
        process.send_signal(signal.SIGINT)
        assert process.wait(60) in (0, 130)

    assert list(tmp_path.iterdir()) == []
