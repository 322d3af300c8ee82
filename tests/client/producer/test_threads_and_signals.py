"""The blocking producer alongside the program's own locks, signal handlers and interrupts, and at interpreter exit.

A failure here is usually a deadlock, so each program runs in its own process.
"""

import subprocess
import sys

import pytest

from odradek.testing import Kafka

PRELUDE = """
import faulthandler, gc, itertools, logging, os, signal, sys, threading, time
from odradek.client import Misuse
from odradek.client.blocking import Producer
faulthandler.dump_traceback_later(60, exit=True)
address, topic = sys.argv[1:]
"""


@pytest.fixture(scope="module")
def broker():
    with Kafka() as kafka:
        yield kafka


@pytest.fixture
def run(broker):
    """Run a program, and return the values that it has written."""
    topic = broker.create_topic()

    def run(program):
        ran = subprocess.run([sys.executable, "-c", PRELUDE + program, broker.bootstrap, topic.name], capture_output=True, text=True)
        assert ran.returncode == 0, ran.stderr
        assert "Traceback" not in ran.stderr, ran.stderr
        return [record.value.decode() for record in topic.records()]

    yield run
    broker.faults.clear()


def test_flush_at_exit_resolves_a_host_name(run):
    program = """
from odradek.client.connection.connector import connect_plaintext
import asyncio
exiting = threading.Event()
async def connect(address):
    while not exiting.is_set():
        await asyncio.sleep(0.01)
    return await connect_plaintext(address)
producer = Producer(address.replace("127.0.0.1", "localhost"), connector=connect).start()
producer.send(topic, "last words")
import atexit
atexit.register(exiting.set)
"""
    assert run(program) == ["last words"]


@pytest.mark.parametrize("hook", ["callback", "interceptor", "log handler"])
def test_send_may_hold_a_lock_that_code_in_the_clients_thread_needs(run, hook):
    program = """
mine, entered = threading.Lock(), threading.Event()
def needs_lock(*_):
    entered.set()
    with mine:
        pass
class Hook(logging.Handler):
    emit = on_acknowledgement = needs_lock
    def on_send(self, topic, key, value):
        return key, value
with Producer(address, {"linger.ms": 200}, interceptors=[Hook()] * (hook == "interceptor")) as producer, mine:
    future = producer.send(topic, "first")
    if hook == "callback":
        future.add_done_callback(needs_lock)
    elif hook == "log handler":
        logging.getLogger().addHandler(Hook())
        failed = producer.send(topic, "fails", partition=-1)
    entered.wait()
    if hook == "log handler":
        failed.exception()
    producer.send(topic, "second")
"""
    assert run(f"hook = {hook!r}" + program) == ["first", "second"]


def test_signal_handler_that_interrupts_send_can_close_but_not_flush(run):
    program = """
def on_signal(*_):
    try:
        producer.flush()
    except Misuse:
        producer.close()
def serialize(topic, value):
    if value == "interrupted":
        signal.raise_signal(signal.SIGTERM)
    return value.encode()
signal.signal(signal.SIGTERM, on_signal)
producer = Producer(address, {"linger.ms": 60_000}, value_serializer=serialize).start()
producer.send(topic, "accepted")
try:
    producer.send(topic, "interrupted")
except Misuse:
    os._exit(0)
sys.exit("a closed producer accepted a record")
"""
    assert run(program) == ["accepted"]


def test_signal_handler_can_flush_and_close_while_another_call_is_being_scheduled(run):
    program = """
producer = Producer(address, {"linger.ms": 60_000}).start()
producer.send(topic, "accepted").done()
with producer._thread._scheduling:
    producer.send(topic, "accepted").done()
    producer.flush()
    producer.close()
"""
    assert run(program) == ["accepted"] * 2


def test_ctrl_c_in_any_call_leaves_the_producer_working(run):
    """KeyboardInterrupt is raised in the first, second, ... Python call of a `send` that wakes the sender, and of using its future."""
    program = """
gc.disable()  # its callbacks would be interrupted too
def interrupt(frame, event, argument):
    if next(calls) == target:
        raise KeyboardInterrupt
for target in itertools.count():
    with Producer(address, {"enable.metrics.push": False}) as producer:
        if is_known:
            producer.send(topic, "x").result()
        time.sleep(0.005)
        calls, future = itertools.count(), None
        sys.settrace(interrupt)
        try:
            future = producer.send(topic, "x")
            future.done()
            break
        except KeyboardInterrupt:
            pass
        finally:
            sys.settrace(None)
        producer.send(topic, "x").result()
        if future is not None:
            future.result()
"""
    assert set(run("for is_known in (True, False):" + program.replace("\n", "\n    "))) == {"x"}


def test_next_transaction_begins_after_ctrl_c_has_interrupted_the_abort(run):
    """KeyboardInterrupt is raised in the first, second, ... Python call that `transaction` makes after its block has raised."""
    program = """
gc.disable()  # its callbacks would be interrupted too
def interrupt(frame, event, argument):
    is_ours = frame.f_globals["__name__"].startswith("odradek.client.blocking") and frame.f_code.co_name != "transaction"
    if is_ours and next(calls) == target:
        raise KeyboardInterrupt
with Producer(address, transactional_id=topic) as producer:
    for target in itertools.count():
        calls = itertools.count()
        try:
            with producer.transaction():
                producer.send(topic, "aborted").result()
                sys.settrace(interrupt)
                raise ValueError
        except KeyboardInterrupt:
            pass
        except ValueError:
            break
        finally:
            sys.settrace(None)
        with producer.transaction():
            producer.send(topic, "committed")
assert target > 2
"""
    assert set(run(program)) == {"committed"}


def test_second_close_waits_for_the_first(broker, run):
    broker.faults.delay("Metadata", 0.3)
    program = """
producer = Producer(address).start()
producer.send(topic, "accepted")
threading.Thread(target=producer.close).start()
while not producer._client._is_closing:
    time.sleep(0.001)
producer.close()
"""
    assert run(program) == ["accepted"]


def test_second_start_keeps_the_records_and_a_callback_that_exits_blocks_no_other(run):
    program = """
with Producer(address, {"linger.ms": 60_000}) as producer:
    first, second = producer.send(topic, "first"), producer.send(topic, "second")
    first.add_done_callback(lambda _: sys.exit())
    try:
        producer.start()
    except Misuse:
        producer.flush()
    second.result()
"""
    assert run(program) == ["first", "second"]


def test_child_forked_while_another_thread_uses_a_future_can_use_its_own_producer(run):
    program = """
from odradek.client.blocking import delivery_future
thread = threading.Thread(target=delivery_future._initializing.acquire)
thread.start()
thread.join()
if os.fork() == 0:
    signal.alarm(20)
    with Producer(address) as producer:
        producer.send(topic, "child").result()
    os._exit(0)
os.wait()
"""
    assert run(program) == ["child"]


def test_signal_handler_can_send_anywhere_in_another_send(run):
    """The handler runs in the first, second, ... Python call of a `send`, while the topic is unknown and while a batch is open."""
    program = """
gc.disable()
def handler(frame, event, argument):
    if next(calls) == target:
        futures.append(producer.send(topic, "handler"))
for is_known in (True, False):
    for target in itertools.count():
        with Producer(address, {"enable.metrics.push": False, "linger.ms": 60_000}) as producer:
            calls, futures = itertools.count(), []
            if is_known:
                producer.partitions(topic)
                producer.send(topic, "before")
            sys.settrace(handler)
            futures.append(producer.send(topic, "interrupted"))
            sys.settrace(None)
        assert len({future.result(0).offset for future in futures}) == len(futures)
        if len(futures) == 1:
            break
"""
    values = run(program)
    assert set(values) == {"before", "interrupted", "handler"}
    assert values.count("interrupted") == values.count("handler") + 2
