"""The examples of docs/handlers.md run as they are."""

import shlex
import signal
import sqlite3
import textwrap

import httpx
import pytest

from odradek.cli.worker import COMMAND
from odradek.testing import Kafka
from odradek.worker import RetryAfter
from tests.docs.guide_text import fenced_blocks, guide
from tests.support.odradek_node import free_port
from tests.support.shell_line import run_line
from tests.worker.programs import started

PAGE = guide("handlers.md")
BILLING, TEST = fenced_blocks(PAGE, "python")


@pytest.fixture
def cluster():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        yield kafka


def output_of(line, kafka):
    echo, _, command = line.strip().rpartition(" | ")
    given = " ".join(shlex.split(echo)[1:])
    ran = run_line(f"{command} -b {kafka.bootstrap}", given.encode())
    assert ran.code == 0, ran.err
    return ran.out


def worker_of_section(heading, **names):
    """Run the indented example of a section."""
    section = PAGE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    names |= {"__name__": __name__, "RetryAfter": RetryAfter}
    exec(BILLING, names)
    exec(textwrap.dedent("\n".join(line for line in section.splitlines() if line.startswith("    "))), names)
    return names["worker"]


def test_first_worker_runs_and_its_dead_letter_is_retried(cluster, tmp_path):
    (tmp_path / "billing.py").write_text(BILLING)
    first_steps, review = (block.splitlines() for block in fenced_blocks(PAGE, "sh"))
    serving, catching_up = COMMAND.verbs["run"].examples
    assert first_steps.pop() == serving
    for line in first_steps:
        output_of(line, cluster)
    port = free_port()

    with started(tmp_path, ["-m", *serving.replace("8091", str(port)).split(), "-b", cluster.bootstrap], port) as worker:
        worker.wait_for("charged 3")
        worker.wait_for("billing.dlq (1 so far)")
        assert worker.get("/readyz").status_code == 200
        worker.signal(signal.SIGTERM)
        assert worker.exit_code() == 0

    errors, shown, retried = (output_of(line, cluster) for line in review)
    assert ("missing required field `amount`" in errors, "orders-0@1" in shown, retried) == (True, True, "1 record retried\n")
    with started(tmp_path, ["-m", *catching_up.split(), "-b", cluster.bootstrap]) as worker:
        assert worker.exit_code() == 0
    assert "orders-0@2" in output_of(review[1], cluster)


def test_test_of_the_worker_passes(cluster):
    names = {"__name__": "billing"}
    exec(BILLING + TEST.replace("from billing import worker", ""), names)

    names["test_order_without_an_amount_is_set_aside"](cluster)


def test_examples_of_results_rate_limits_and_batches_run(cluster):
    for value in ('{"amount": 3}', "{}", '{"amount": 5}'):
        cluster.topic("orders").send(value, key="anna")
    statuses = [429] * 6 + [200] * 2
    transport = httpx.MockTransport(lambda _: httpx.Response(statuses.pop(0), headers={"Retry-After": "0"}))
    client = httpx.AsyncClient(transport=transport, base_url="http://payments.invalid")
    database = sqlite3.connect(":memory:", check_same_thread=False)
    database.execute("CREATE TABLE amounts (amount)")

    worker_of_section("Send results").run_until_caught_up(cluster.bootstrap)
    worker_of_section("Rate limits", client=client).run_until_caught_up(cluster.bootstrap)
    worker_of_section("Batches", database=database).run_until_caught_up(cluster.bootstrap)

    assert (statuses, len(cluster.topic("billing.dlq").records())) == ([], 1)
    assert [record.json() for record in cluster.topic("invoices").records()] == [{"due": 3}, {"due": 5}]
    assert database.execute("SELECT * FROM amounts").fetchall() == [(3,), (5,)]
    assert [record.value for record in cluster.topic("archive.dlq").records()] == [b"{}"]
    database.close()
