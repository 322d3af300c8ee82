"""What runs on its own: every part has its row, and fails as the row says."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

import odradek
from odradek.base.errors import NodeMustEnd
from odradek.broker import background
from odradek.broker.background import CALLBACKS, TASKS, Background, Consequence, report_failed_callback
from tests.support.polling import TIMEOUT_S

SOURCES = Path(odradek.__file__).parent
# Rooms whose code runs in a node; `cli` hands its process over to `broker.main`.
ROOMS = ("broker", "controller", "coordinator", "metadata", "net", "raft", "replication", "storage")
# What gives the event loop something to do, that nobody awaits.
LEFT_TO_THE_LOOP = {
    "add_done_callback",
    "add_reader",
    "add_signal_handler",
    "add_writer",
    "call_at",
    "call_later",
    "call_soon",
    "call_soon_threadsafe",
    "ensure_future",
    "start_server",
}


def functions(tree: ast.AST) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    return (node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef))


def calls_of(function: ast.AST) -> Iterator[ast.Call]:
    """The calls in a function, without those of functions inside it."""
    for node in ast.iter_child_nodes(function):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        if isinstance(node, ast.Call) and "super()" not in ast.unparse(node.func):
            yield node
        yield from calls_of(node)


def started() -> tuple[set[str], set[str]]:
    """The names of all tasks, and the functions that ask for callbacks."""
    tasks, callbacks = set(), set()
    for path in (path for room in ROOMS for path in (SOURCES / room).rglob("*.py") if path != Path(background.__file__)):
        module = ".".join(path.relative_to(SOURCES).with_suffix("").parts)
        for function in functions(ast.parse(path.read_text())):
            for call in calls_of(function):
                called = call.func.attr.lstrip("_") if isinstance(call.func, ast.Attribute) else ""
                names = [word.value.value for word in call.keywords if word.arg == "name" and isinstance(word.value, ast.Constant)]
                if called in ("create_task", "keep") and names:
                    tasks.add(str(names[0]))
                elif called == "create_task" or called in LEFT_TO_THE_LOOP:
                    callbacks.add(f"{module}.{function.name}")
    return tasks, callbacks


def test_every_task_and_every_callback_has_a_row() -> None:
    """Whoever adds one says in `broker.background` what its failure means."""
    tasks, callbacks = started()
    assert tasks == set(TASKS)
    assert callbacks == set(CALLBACKS)


def test_only_the_controller_ends_the_node_whatever_it_fails_of() -> None:
    rows = {**TASKS, **CALLBACKS}
    assert [name for name, row in rows.items() if row.consequence is Consequence.NODE_ENDS] == ["controller"]


class Failing:
    """Fails with each of `errors`, and then returns."""

    def __init__(self, *errors: Exception) -> None:
        self.errors = list(errors)
        self.begun_count = 0

    async def run(self) -> None:
        self.begun_count += 1
        if self.errors:
            raise self.errors.pop(0)


@pytest.fixture(autouse=True)
def no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background, "PAUSE_S", 0)


def test_what_is_kept_begins_again_after_a_failure(caplog: pytest.LogCaptureFixture) -> None:
    failing = Failing(RuntimeError("await wasn't used with future"), OSError(24, "Too many open files"))

    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            Background(group).keep(failing.run, name="heartbeats")

    asyncio.run(run())
    assert failing.begun_count == 3
    assert [record.getMessage() for record in caplog.records] == ["background task failed; restarting it"] * 2


def test_what_fails_while_it_is_cancelled_does_not_begin_again() -> None:
    begun = 0

    async def work() -> None:
        nonlocal begun
        begun += 1
        try:
            await asyncio.Event().wait()
        finally:
            raise OSError(9, "Bad file descriptor")

    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            task = Background(group).keep(work, name="heartbeats")
            await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task], timeout=TIMEOUT_S)
            assert task.cancelled()

    asyncio.run(run())
    assert begun == 1


def test_what_is_done_once_fails_alone(caplog: pytest.LogCaptureFixture) -> None:
    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            tasks = Background(group)
            tasks.create_task(Failing(ValueError("a mistake")).run(), name="response")
            neighbour = tasks.create_task(asyncio.sleep(0.001), name="response")
        assert not neighbour.cancelled()

    asyncio.run(run())
    assert [record.getMessage() for record in caplog.records] == ["background task failed and was abandoned"]


@pytest.mark.parametrize(("name", "error"), [("controller", ValueError("a mistake")), ("heartbeats", NodeMustEnd("the last directory"))])
def test_node_ends_when_its_metadata_is_lost_or_a_part_says_so(name: str, error: Exception) -> None:
    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            Background(group).keep(Failing(error).run, name=name)

    with pytest.raises(ExceptionGroup) as raised:
        asyncio.run(run())
    assert raised.value.exceptions == (error,)


def test_callback_that_fails_is_logged_and_the_loop_goes_on(caplog: pytest.LogCaptureFixture) -> None:
    async def run() -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(report_failed_callback)
        loop.call_soon([].pop)
        await asyncio.sleep(0)
        await asyncio.sleep(0)

    asyncio.run(run())
    assert [(record.name, record.getMessage()) for record in caplog.records] == [("odradek.broker.background", "callback failed")]


def test_node_that_is_ending_begins_no_more_work() -> None:
    begun: list[str] = []

    async def begin() -> None:
        begun.append("work")

    async def fail() -> None:
        raise NodeMustEnd("of a disk error")

    async def ask_at_the_end(tasks: Background) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await tasks.create_task(begin(), name="response")

    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(ask_at_the_end(Background(group)))
            await asyncio.sleep(0)
            group.create_task(fail())

    with pytest.raises(ExceptionGroup) as ended:
        asyncio.run(run())

    assert [type(error) for error in ended.value.exceptions] == [NodeMustEnd]
    assert begun == []
