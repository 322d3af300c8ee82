"""Nothing that an attempt of `Consumer.process` leaves behind reaches another one."""

import asyncio
import weakref
from contextvars import ContextVar

import anyio
import pytest

from odradek.client import Retry, blocking
from tests.client.consumer.groups import run
from tests.client.processing.orders import Orders

TENANT = ContextVar("tenant", default="unset")


def process(orders, handler, **options):
    async def scenario():
        async with orders.consumer() as consumer:
            await consumer.assign([orders.first])
            await consumer.process(handler, until_caught_up=True, **{"retry": None} | options)

    run(scenario())


@pytest.mark.parametrize("kind", ["plain", "suspending", "threads"])
def test_attempt_sees_the_context_variables_of_the_caller_only(node, kind, request):
    orders = Orders(node, "aaab")
    seen = []
    token = TENANT.set("caller")
    request.addfinalizer(lambda: TENANT.reset(token))

    def handle(record):
        seen.append(TENANT.get())
        TENANT.set(record.value)
        if len(seen) == 2:
            raise ConnectionError

    async def handle_after_suspending(record):
        await asyncio.sleep(0)
        handle(record)

    retry = Retry(backoff_s=0)
    if kind == "threads":
        with orders.consumer(kind=blocking.Consumer) as consumer:
            consumer.assign([orders.first])
            consumer.process(handle, retry=retry, until_caught_up=True)
    else:
        process(orders, handle if kind == "plain" else handle_after_suspending, retry=retry)
    assert seen == ["caller"] * 5


def cancel_soon(task, kept):
    asyncio.get_running_loop().call_soon(task.cancel)


def cancel_soon_through_a_weak_reference(task, kept):
    reference = weakref.ref(task)
    asyncio.get_running_loop().call_soon(lambda: reference() and reference().cancel())


def cancel_now(task, kept):
    task.cancel()


def leave_a_cancel_scope_open(task, kept):
    kept.append(anyio.CancelScope())
    kept[0].__enter__()
    kept[0].cancel()


@pytest.mark.parametrize("leave_behind", [cancel_soon, cancel_soon_through_a_weak_reference, cancel_now, leave_a_cancel_scope_open])
def test_cancellation_that_an_attempt_has_arranged_does_not_hit_the_next_one(node, leave_behind):
    orders = Orders(node, "aa")
    kept, finished = [], []

    async def handle(record):
        if record.offset == 0:
            leave_behind(asyncio.current_task(), kept)
        else:
            await asyncio.sleep(0.01)
        finished.append(record.offset)

    process(orders, handle)
    assert finished == [0, 1]


def test_timeout_that_an_attempt_has_left_open_does_not_hit_the_next_one(node):
    orders = Orders(node, "aa")
    finished = []

    async def handle(record):
        if record.offset == 0:
            await asyncio.timeout(0).__aenter__()
        else:
            await asyncio.sleep(0.01)
        finished.append(record.offset)

    process(orders, handle)
    assert finished == [0, 1]


def test_done_callback_and_name_of_a_task_belong_to_one_attempt(node):
    orders = Orders(node, "aaaa")
    events = []

    async def handle(record):
        events.append(asyncio.current_task().get_name())
        if record.offset == 0:
            asyncio.current_task().set_name("renamed")
        elif record.offset == 1:
            asyncio.current_task().add_done_callback(lambda _: events.append("done"))
        elif record.offset == 2:
            await asyncio.sleep(0)
            await asyncio.sleep(0)

    process(orders, handle)
    assert events.index("done") < 4
    assert [event for event in events if event != "done"] == ["record handler"] * 4


def test_attribute_of_a_task_belongs_to_one_attempt(node):
    orders = Orders(node, "a" * 200)
    first_offsets = set()

    async def handle(record):
        task = asyncio.current_task()
        task.first_offset = getattr(task, "first_offset", record.offset)
        first_offsets.add(task.first_offset)

    process(orders, handle)
    assert first_offsets == set(range(200))
