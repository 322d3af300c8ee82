"""Drives the coroutines of coordinator requests manually, so that each response is sent in the turn in which its request arrived.

As a task, an offset commit would take several turns: it starts in the second, its records are written at the end of that turn, and it
resumes and responds in the third. Driven manually it takes one turn, like a Produce request, and less than half the CPU time. The quorum's
fetches are served in the same way. A coroutine that awaits anything other than a `Later` continues as a task.
"""

from __future__ import annotations

import asyncio
import types
from collections.abc import Callable, Coroutine, Generator
from typing import Any, Final, cast

from odradek.broker.background import Tasks
from odradek.broker.requests.later import Later
from odradek.protocol import api_keys
from odradek.protocol.message import Message

# The handlers of these APIs await coordinators or the quorum, and nothing that needs a current task.
PROMPT_APIS: Final = frozenset(
    {
        api_keys.FETCH,
        api_keys.OFFSET_COMMIT,
        api_keys.JOIN_GROUP,
        api_keys.HEARTBEAT,
        api_keys.LEAVE_GROUP,
        api_keys.SYNC_GROUP,
        api_keys.INIT_PRODUCER_ID,
        api_keys.ADD_PARTITIONS_TO_TXN,
        api_keys.ADD_OFFSETS_TO_TXN,
        api_keys.END_TXN,
        api_keys.TXN_OFFSET_COMMIT,
        api_keys.CONSUMER_GROUP_HEARTBEAT,
        api_keys.SHARE_GROUP_HEARTBEAT,
        api_keys.WRITE_SHARE_GROUP_STATE,
    }
)

Handling = Coroutine[Any, None, Message]
# Receives the response, or the exception that the handler raised.
Done = Callable[[Message | Exception], None]


def drive(handling: Handling, done: Done, tasks: Tasks) -> None:
    """Run `handling` to completion and call `done` with the result, possibly before this function returns."""
    try:
        awaited: object = handling.send(None)
    except StopIteration as end:
        done(end.value)
    except Exception as error:  # the caller turns any exception into a response
        done(error)
    else:
        if isinstance(awaited, Later):
            awaited.then(lambda: drive(handling, done, tasks))
        else:
            if isinstance(awaited, asyncio.Future):
                # Reset the flag as a task would, so that other tasks can await the same future.
                awaited._asyncio_future_blocking = False
            tasks.create_task(_as_task(handling, awaited, done), name="response")


async def _as_task(handling: Handling, awaited: object, done: Done) -> None:
    try:
        response = await _rest_of(handling, awaited)
    except Exception as error:  # as above
        done(error)
    else:
        done(response)


def _end_of(awaited: asyncio.Future[Any]) -> asyncio.Future[None]:
    """Return a separate future, ready to be yielded to a task, that completes when `awaited` does, whatever its outcome."""
    end: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    awaited.add_done_callback(lambda _: None if end.done() else end.set_result(None))
    end._asyncio_future_blocking = True
    return end


@types.coroutine
def _rest_of(handling: Handling, awaited: object) -> Generator[object, None, Message]:
    """Continue a coroutine that is suspended on `awaited`, which other coroutines may also be awaiting."""
    if isinstance(awaited, asyncio.Future):
        awaited = _end_of(awaited)
    while True:
        failure: BaseException | None = None
        try:
            yield awaited
        except BaseException as error:  # the task was cancelled: throw the exception into the coroutine
            failure = error
        try:
            awaited = handling.send(None) if failure is None else handling.throw(failure)
        except StopIteration as end:
            return cast(Message, end.value)
