"""The clients in real servers, worker pools and a notebook kernel. Each delivers every record once and exits cleanly."""

import os
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx
import pytest

from odradek.testing import Kafka
from tests.support.polling import wait_until

HERE = Path(__file__).parent
NUMBERS = [str(number) for number in range(8)]


@pytest.fixture(scope="module")
def broker():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        kafka.create_topic("echo")
        yield kafka


@pytest.fixture
def orders(broker):
    return broker.create_topic()


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


@pytest.fixture
def python(broker, orders, tmp_path):
    """Run Python during a block, then wait for it to exit without a traceback."""
    variables = {"ADDRESS": broker.bootstrap, "TOPIC": orders.name, "PYTHONPATH": str(HERE), "HOME": str(tmp_path)}

    @contextmanager
    def running(*arguments, pass_fds=(), exit_code=0):
        with (tmp_path / "output").open("w+") as output:
            options = {"env": os.environ | variables, "cwd": tmp_path, "stdout": output, "stderr": output, "pass_fds": pass_fds}
            process = subprocess.Popen([sys.executable, *arguments], process_group=0, **options)
            try:
                yield process
                assert process.wait(60) == exit_code
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
                output.seek(0)
                print(text := output.read())
        assert [word for word in ("Traceback", "SIGKILL", "never awaited", "was destroyed") if word in text] == []

    return running


def values(topic):
    return sorted(record.value.decode() for record in topic.records())


def post_all(listener, paths):
    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    with httpx.Client(base_url=url, timeout=60, trust_env=False) as http, ThreadPoolExecutor(4) as threads:
        return list(threads.map(lambda path: http.post(path).raise_for_status().text, paths))


@pytest.mark.parametrize("options", ["-k sync", "--threads 4", "-k gevent", "-w 2 --preload", "-w 2 -k gevent --preload"])
def test_gunicorn(python, listener, orders, options, tmp_path):
    (tmp_path / "gunicorn.conf.py").write_text("def post_worker_init(worker): open(f'{worker.pid}.ready', 'w').close()")
    fd = listener.fileno()
    with python("-m", "gunicorn", "-b", f"fd://{fd}", *options.split(), "flask_application:app", pass_fds=[fd]) as server:
        assert post_all(listener, NUMBERS) == NUMBERS
        # A worker that is still booting misses the signal.
        wait_until(lambda: len(list(tmp_path.glob("*.ready"))) == (2 if "-w 2" in options else 1))
        server.terminate()

    assert [value.split()[0] for value in values(orders)] == [*NUMBERS, "imported"]


def test_celery_prefork_pool(python, orders, tmp_path):
    with python("-m", "celery", "-A", "celery_application", "worker", "--pool=prefork", "-c2", "--max-tasks-per-child=3") as worker:
        wait_until(lambda: len(list(tmp_path.glob("*.done"))) == len(NUMBERS), timeout_s=60)
        worker.terminate()

    assert values(orders) == NUMBERS


@pytest.mark.parametrize("start_method", ["fork", "spawn", "forkserver"])
def test_multiprocessing(python, orders, start_method):
    with python(HERE / "process_pools.py", start_method):
        pass

    assert values(orders) == NUMBERS


def test_children_that_skip_exit_hooks_deliver_or_warn(python, orders, tmp_path):
    program = """
import multiprocessing, os, threading
from odradek.client.blocking import Producer, abrupt_exit
address, topic = os.environ["ADDRESS"], os.environ["TOPIC"]
producer = Producer(address, linger_ms=80_000).start()
def in_child(work, **options):
    child = multiprocessing.get_context("fork").Process(target=work, **options)
    child.start()
    child.join()
def send_after_exit_hooks(value):
    threading.Thread(target=lambda: (threading.main_thread().join(), producer.send(topic, value))).start()
if os.fork() == 0:
    abrupt_exit.WAIT_S = 60
    producer.send(topic, "0")
    producer.send_many(topic, ["1"], flush=False)
    abrupt_exit.WAIT_S = 0.01
    for _ in range(2):
        producer.send(topic, "undeliverable", partition=99)
    os._exit(0)
os.wait()
in_child(lambda: send_after_exit_hooks("2"))
in_child(lambda: (producer.send(topic, "3"), send_after_exit_hooks("4")))
in_child(lambda: (Producer(address, linger_ms=80_000).start().send(topic, "5"), os._exit(0)), daemon=True)
"""
    with python("-c", program):
        pass

    assert values(orders) == NUMBERS[:6]
    output = (tmp_path / "output").read_text()
    assert output.count("records are still buffered") == 1


def test_fastapi(python, listener, orders):
    fd = listener.fileno()
    # uvicorn raises the signal again after its shutdown.
    with python("-m", "uvicorn", "--fd", str(fd), "fastapi_application:app", pass_fds=[fd], exit_code=-signal.SIGTERM) as server:
        post_all(listener, [f"{'asyncio' if int(number) % 2 else 'blocking'}/{number}" for number in NUMBERS])
        server.terminate()

    assert values(orders) == NUMBERS


def test_jupyter_kernel(python, orders, tmp_path):
    from jupyter_client import BlockingKernelClient

    cells = [
        "import os; from odradek.client import Admin, Producer, blocking; address, topic = os.environ['ADDRESS'], os.environ['TOPIC']",
        "admin = await Admin(address).start()",
        "await admin.describe_cluster(); await admin.close()",
        # Running a cell again drops the previous producer.
        *(f"producer = await Producer(address, linger_ms=80_000).start(); producer.send(topic, '{number}')" for number in range(3)),
        *(f"producer = blocking.Producer(address, linger_ms=80_000).start(); producer.send(topic, '{number}')" for number in range(3, 8)),
        "consumer = blocking.Consumer(address, group_id=topic, auto_offset_reset='earliest').start(); consumer.subscribe(topic)",
        "assert consumer.get(timeout_s=60)",
    ]
    connection = tmp_path / "kernel.json"
    with python("-m", "ipykernel_launcher", "-f", connection, "--ip=127.0.0.1"):
        wait_until(lambda: connection.exists() and connection.read_text().strip().endswith("}"), timeout_s=60)
        notebook = BlockingKernelClient(connection_file=str(connection))
        notebook.load_connection_file()
        notebook.start_channels(hb=False)
        try:
            for cell in cells:
                reply = notebook.execute(cell, reply=True, timeout=60)["content"]
                assert reply["status"] == "ok", reply
            wait_until(lambda: values(orders) == NUMBERS[:-1])
            notebook.shutdown(reply=True, timeout=60)
        finally:
            notebook.stop_channels()

    assert values(orders) == NUMBERS


def test_greenlets_share_clients_and_a_forked_child_does_not_resend_the_parents_records(python, orders):
    program = """
from gevent import monkey; monkey.patch_all()
import asyncio, gevent, os, sys
from odradek.client.blocking import Consumer, Producer, ShareConsumer
address, topic = os.environ["ADDRESS"], os.environ["TOPIC"]
producer = Producer(address, linger_ms=100, enable_idempotence=False).start()
producer.partitions(topic)
producer.send(topic, "0")
if (child := os.fork()) == 0:
    producer.send(topic, "1").result()
    gevent.sleep(0.5)
    sys.exit()
assert os.waitpid(child, 0)[1] == 0
with Consumer(address, group_id=topic, auto_offset_reset="earliest") as consumer, ShareConsumer(address, group_id="jobs") as share:
    consumer.subscribe(topic, on_revoked=lambda partitions: consumer.commit())
    reading = gevent.spawn(lambda: [consumer.get().value for _ in range(8)])
    # The callback switches greenlets while the client's loop is running.
    producer.send(topic, "2").add_done_callback(lambda _: gevent.sleep(0.05))
    gevent.joinall([gevent.spawn(lambda n: producer.send(topic, str(n)).result(), n) for n in range(3, 8)], raise_error=True)
    assert len(reading.get()) == 8
    with gevent.Timeout(0.05, False):
        consumer.get()
    share.subscribe(topic)
    assert share.poll(timeout_s=0.05) == []
    asyncio.run(asyncio.sleep(0.01))
"""
    with python("-c", program):
        pass

    assert values(orders) == NUMBERS
