"""`Worker` in the test's process, and the options of `odradek worker run`."""

import asyncio
import json
import logging
import re
import sys
import threading
from contextlib import asynccontextmanager

import httpx
import pytest

from odradek.cli.main import main
from odradek.client import BrokerError, Misuse, OperationTimedOut, Retry, SettingError
from odradek.client.blocking import Producer
from odradek.web.login import password_hash
from odradek.worker import Worker, launcher, settings, worker
from tests.docs.guide_text import guide
from tests.support.odradek_node import free_port
from tests.support.polling import until
from tests.worker.programs import write_program


@pytest.fixture(autouse=True)
def restored_process_state(monkeypatch):
    """The command extends the import path, and would configure the logging of a program that has none."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(logging.getLogger("odradek.worker"), "handlers", [logging.NullHandler()])


def test_defaults_read_committed_records_from_the_start_and_set_bad_ones_aside(cluster, orders):
    orders.send("1")
    with Producer(cluster.bootstrap, {"transactional.id": orders.name}) as producer:
        producer.begin_transaction()
        producer.send(orders.name, "2").result()
        producer.abort_transaction()
    orders.send("not JSON")
    orders.send("3")
    seen = []
    billing = Worker(lambda record: seen.append(record.value), orders.name, group_id="team/billing", value_deserializer=json.loads)

    billing.run_until_caught_up(cluster.bootstrap)
    orders.send("4")
    billing.run_until_caught_up(cluster.bootstrap)

    assert seen == [1, 3, 4]
    assert [record.value for record in cluster.topic("team_billing.dlq").records()] == [b"not JSON"]
    assert cluster.group("team/billing").lag() == 0


def test_hung_coroutine_times_out_and_later_records_run(cluster, orders, caplog):
    for value in "abc":
        orders.send(value, key=value)
    seen = []

    async def handle(record):
        if record.offset == 1:
            await asyncio.Event().wait()
        seen.append(record.value)

    Worker(handle, orders.name, group_id=orders.name, timeout_s=0.05, retry=Retry(2)).run_until_caught_up(cluster.bootstrap)

    assert seen == [b"a", b"c"]
    assert f"offset 1 of {orders.name}-0" in caplog.text


def test_default_stop_ends_before_kubernetes_kills_the_pod():
    assert worker.STOP_TIMEOUT_S + launcher.EXIT_S < 30


def test_lifespan_surrounds_the_calls_of_an_async_callable_object(cluster, orders):
    orders.send("a")
    events = []

    class Handler:
        async def __call__(self, record):
            events.append(threading.current_thread() is threading.main_thread())

    @asynccontextmanager
    async def lifespan():
        events.append("open")
        yield
        events.append("close")

    Worker(Handler(), re.compile(re.escape(orders.name)), group_id="pattern", lifespan=lifespan).run_until_caught_up(cluster.bootstrap)

    assert events == ["open", True, "close"]


def test_run_until_caught_up_fails_when_a_topic_is_missing_and_does_not_create_it(cluster):
    for _ in range(2):
        with pytest.raises(BrokerError, match="odrers does not exist"):
            Worker(print, "odrers", group_id="typist").run_until_caught_up(cluster.bootstrap)


def test_run_until_caught_up_fails_when_records_remain(cluster, orders):
    orders.send("a")
    endless = Worker(lambda record: 1 / 0, orders.name, group_id=orders.name, retry=Retry(attempts=None))

    with pytest.raises(OperationTimedOut, match="did not catch up"):
        endless.run_until_caught_up(cluster.bootstrap, timeout_s=0.5)


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_serve_commits_when_it_is_stopped_or_cancelled_and_its_metrics_need_credentials(cluster, orders, tmp_path, is_cancelled):
    orders.send("a")
    user = {"username": "monitor", "algorithm": "sha256", "salt": "s", "password_hash": password_hash("secret", "s", "sha256")}
    permission = {"username": "monitor", "operation": "Read", "resource": ".*"}
    (tmp_path / "users").write_text(json.dumps({"users": [user], "permissions": [permission]}))
    port, seen = free_port(), []
    http = {"http.listener": port, "http.users.file": str(tmp_path / "users")}
    served = Worker(seen.append, orders.name, group_id=orders.name, bootstrap=cluster.bootstrap, settings=http)

    async def run():
        task = asyncio.create_task(served.serve())
        await until(lambda: seen)
        with pytest.raises(Misuse, match="already running"):
            await served.serve()
        async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", trust_env=False, timeout=60) as client:
            responses = [
                await client.get("/metrics"),
                await client.get("/metrics", auth=("monitor", "secret")),
                await client.get("/readyz"),
            ]
        assert [response.status_code for response in responses] == [401, 200, 200]
        task.cancel() if is_cancelled else served.stop()
        await asyncio.wait([task])
        assert task.cancelled() if is_cancelled else task.result() is None

    asyncio.run(run())
    assert cluster.group(orders.name).lag() == 0


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"handler": lambda: None}, "must take one argument"),
        ({"topics": []}, "topics must be"),
        ({"concurrency": 0}, "concurrency must be"),
        ({"stop_timeout_s": None}, "always has a deadline"),
        ({"settings": {"group.id": "other"}}, "conflicts"),
    ],
)
def test_invalid_argument_is_rejected_by_the_constructor(arguments, message):
    with pytest.raises(Misuse, match=message):
        Worker(**{"handler": print, "topics": "orders", "group_id": "billing", **arguments})


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"http.listner": "1"}, "did you mean http.listener"),
        ({"http.listener": "0"}, "must be a port"),
        ({"http.users.file": "users"}, "needs http.listener"),
        ({"http.listener": "1", "http.users.file": ""}, "must not be empty"),
        ({"group.id": ""}, "group.id"),
    ],
)
def test_invalid_setting_is_rejected(given, message):
    with pytest.raises(SettingError, match=message):
        settings.WorkerSettings({"group.id": "billing", **given})


def test_options_override_the_program_which_may_call_run_on_import(cluster, orders, tmp_path):
    orders.send("a")
    write_program(tmp_path, f'Worker(print, "{orders.name}", group_id="from-program").run()')
    (tmp_path / "worker.properties").write_text("group.id=from-file\n")
    command = ["worker", "run", str(tmp_path / "program.py"), "-b", cluster.bootstrap, "--until-caught-up"]
    command += ["--config", str(tmp_path / "worker.properties")]

    assert [main(command), main([*command, "--set", "group.id=from-option"]), main([*command, "--set", "grup.id=x"])] == [0, 0, 2]
    assert [cluster.group(name).lag() for name in ("from-file", "from-option")] == [0, 0]


def test_program_without_a_worker_is_explained(cluster, tmp_path, capsys):
    write_program(tmp_path, "")

    assert main(["worker", "run", str(tmp_path / "program.py"), "-b", cluster.bootstrap]) == 1
    assert "has no Worker object" in capsys.readouterr().err


def test_reference_lists_every_setting_and_metric():
    from odradek.worker.metrics import LAG, METRIC_BY_FIELD, PREFIX

    names = [setting.name for setting in settings.HTTP_SETTINGS]
    names += [metric.name.removeprefix(f"{PREFIX}_") for metric in (*METRIC_BY_FIELD.values(), LAG)]

    assert [name for name in names if f"`{name}`" not in guide("reference/worker.md")] == []
