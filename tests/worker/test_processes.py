"""`odradek worker run` and `Worker.run` as real processes, with real signals."""

import signal
import socket

import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.client.blocking import Producer
from tests.support.polling import wait_until
from tests.worker.programs import run_command, started, write_program

# Each waits in its second call until the file `release` exists.
COROUTINE = """
async def handle(record):
    print("started", record.offset)
    while record.offset == 1 and not os.path.exists("release"):
        await asyncio.sleep(0.02)
    print("finished", record.offset)
"""
FUNCTION = COROUTINE.replace("async ", "").replace("await asyncio", "time")
BLOCKING_COROUTINE = COROUTINE.replace("await asyncio", "time")
HANDLERS = pytest.mark.parametrize("handler", [COROUTINE, FUNCTION], ids=["coroutine", "function"])


def program(handler, topic, options=""):
    return f'{handler}\nworker = Worker(handle, "{topic.name}", group_id="{topic.name}", {options})\n'


def write(topic, count):
    for number in range(count):
        topic.send("{}", key=f"customer-{number}")


def metrics_of(worker):
    families = text_string_to_metric_families(worker.get("/metrics").raise_for_status().text)
    return {sample.name.removeprefix("odradek_worker_"): sample.value for family in families for sample in family.samples}


@pytest.mark.parametrize(("handler", "number"), [(COROUTINE, signal.SIGTERM), (FUNCTION, signal.SIGINT)], ids=["coroutine", "function"])
def test_signal_lets_the_running_call_finish_and_commits_it(cluster, orders, tmp_path, handler, number):
    write(orders, 3)
    with run_command(tmp_path, cluster, program(handler, orders), listens=True) as worker:
        worker.wait_for("started 1")
        assert (worker.get("/livez").status_code, worker.get("/readyz").status_code) == (200, 200)
        metrics = metrics_of(worker)
        assert [metrics[name] for name in ("records_processed_total", "running_handlers", "lag", "odradek_service_ready")] == [1, 1, 2, 1]
        assert worker.get("/metrics", headers={"Host": "rebound.example"}).status_code == 403
        assert worker.get("/metrics", headers={"Origin": "https://other.example"}).status_code == 403

        worker.signal(number)
        worker.wait_for("stopping the worker")
        assert worker.get("/readyz").json() == {"ready": False, "problems": ["the worker is stopping"]}
        (tmp_path / "release").touch()

        assert worker.exit_code() == 0, worker.output
    assert ("finished 1" in worker.output, "started 2" in worker.output) == (True, False)
    assert cluster.group(orders.name).lag() == 1


def test_second_signal_ends_a_program_whose_event_loop_is_blocked(cluster, orders, tmp_path):
    write(orders, 2)
    source = program(BLOCKING_COROUTINE, orders, f'bootstrap="{cluster.bootstrap}", stop_timeout_s=600')
    write_program(tmp_path, f"{source}worker.run()")
    with started(tmp_path, ["program.py"]) as worker:
        worker.wait_for("started 1")
        worker.signal(signal.SIGINT)
        worker.wait_for("stopping the worker")
        worker.signal(signal.SIGINT)

        assert worker.exit_code() == 130


def test_deadline_ends_a_program_whose_event_loop_is_blocked(cluster, orders, tmp_path):
    write(orders, 2)
    source = "import odradek.worker.launcher\nodradek.worker.launcher.EXIT_S = 0.1\n" + program(
        BLOCKING_COROUTINE, orders, "stop_timeout_s=0.1"
    )
    with run_command(tmp_path, cluster, source) as worker:
        worker.wait_for("started 1")
        worker.signal(signal.SIGTERM)

        assert (worker.exit_code(), "did not stop in time" in worker.output) == (124, True)


@HANDLERS
def test_hung_call_cannot_prevent_a_stop_and_its_record_is_not_committed(cluster, orders, tmp_path, handler):
    write(orders, 3)
    with run_command(tmp_path, cluster, program(handler, orders, "timeout_s=None, stop_timeout_s=4")) as worker:
        worker.wait_for("started 1")
        worker.signal(signal.SIGTERM)

        assert worker.exit_code() == 124, worker.output
    assert f"offset 1 of {orders.name}-0" in worker.output
    assert cluster.group(orders.name).lag() == 2


def test_hung_thread_is_named_and_set_aside_and_then_fails_the_liveness_probe(cluster, orders, tmp_path):
    write(orders, 3)
    source = "import odradek.worker.session\nodradek.worker.session.HUNG_AFTER_TIMEOUT_S = 0\n" + program(
        FUNCTION, orders, "timeout_s=1, outage_limit_s=1"
    )
    with run_command(tmp_path, cluster, source, listens=True) as worker:
        worker.wait_for(f"offset 1 of {orders.name}-0")
        wait_until(lambda: worker.get("/livez").status_code == 503)
        wait_until(lambda: "cannot be cancelled" in worker.get("/readyz").text)
        assert [record.key for record in cluster.topic(f"{orders.name}.dlq").records(at_least=1)] == [b"customer-1"]
        (tmp_path / "release").touch()
        worker.wait_for("finished 2")

        assert worker.get("/livez").status_code == 200


def test_outage_pauses_the_worker_and_makes_no_dead_letters(cluster, orders, tmp_path):
    with Producer(cluster.bootstrap) as producer:
        for number in range(3_000):
            producer.send(orders.name, "{}", key=f"customer-{number}")
    handler = """
async def handle(record):
    if not os.path.exists("release"):
        raise ConnectionRefusedError("the payment service is restarting")
"""
    with run_command(tmp_path, cluster, program(handler, orders, "concurrency=64"), listens=True) as worker:
        worker.wait_for("starting the worker")
        wait_until(lambda: metrics_of(worker).get("paused"))
        assert "is paused" in worker.get("/readyz").text
        failures = metrics_of(worker)["handler_failures_total"]
        wait_until(lambda: metrics_of(worker)["handler_failures_total"] >= failures + 3, "probes of the service")
        (tmp_path / "release").touch()

        metrics = wait_until(lambda: metrics_of(worker), accept=lambda metrics: metrics["lag"] == 0)
    assert (metrics["records_processed_total"], metrics["dead_letters_total"], metrics["paused"]) == (3_000, 0, 0)
    assert metrics["handler_failures_total"] < 3_000


def test_record_that_cannot_be_set_aside_ends_the_worker_with_its_traceback(cluster, orders, tmp_path):
    write(orders, 1)
    source = program("def handle(record):\n    return 1 / 0\n", orders, "retry=None, dead_letter=None")
    with run_command(tmp_path, cluster, source, "--until-caught-up") as worker:
        assert worker.exit_code() == 1
    assert f"the worker has failed: offset 0 of {orders.name}-0" in worker.output
    assert "return 1 / 0" in worker.output


@HANDLERS
def test_signal_stops_a_worker_that_is_waiting_for_its_cluster(tmp_path, handler):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        write_program(tmp_path, f'{handler}\nWorker(handle, "orders", group_id="g", bootstrap="{address}", stop_timeout_s=600).run()')
        with started(tmp_path, ["program.py"]) as worker, silent.accept()[0]:
            worker.signal(signal.SIGTERM)

            assert worker.exit_code() == 0, worker.output
