"""A worker of ours in a thread of this process, over real sockets: what people and tools see of it."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Mapping
from concurrent.futures import Future
from dataclasses import replace
from threading import Thread
from types import TracebackType
from typing import Any, Self

import httpx

from odradek.connect.plugin.catalog import Catalog, ConnectorClass
from odradek.connect.serving import WorkerPlan, serving_worker
from odradek.web.host import HostSettings
from odradek.web.serving import ServerAddress
from tests.support.polling import wait_until

WAIT_S = 60.0
# For tests with a task that never stops.
QUICK_STOP = {"task.shutdown.graceful.timeout.ms": "2000"}


class WorkerServer:
    """`with WorkerServer(kafka.bootstrap) as worker:`; then `worker("GET /connectors")` is status and JSON."""

    def __init__(
        self,
        bootstrap: str,
        config: Mapping[str, str] | None = None,
        *,
        is_alone: bool = False,
        connectors: Collection[ConnectorClass] = (),
        port: int = 0,
        auth: tuple[str, str] | None = None,
        **plan: Any,
    ) -> None:
        # A task that exceeds the shutdown timeout is abandoned without its offset commit, so that timeout is long.
        quick = {
            "offset.flush.interval.ms": "100", "heartbeat.interval.ms": "200", "task.shutdown.graceful.timeout.ms": "30000",
            "tasks.isolation": "thread",
        }  # fmt: skip
        self._plan = WorkerPlan(
            config={"bootstrap.servers": bootstrap, **quick, **(config or {})},
            host=HostSettings(address=ServerAddress("127.0.0.1", port)),
            is_alone=is_alone,
        )
        self._plan, self._auth = replace(self._plan, **plan), auth
        self._catalog = Catalog.installed(connectors)
        self._served: Future[str] = Future()
        self._thread = Thread(target=self._run, name="connect worker")

    @property
    def url(self) -> str:
        return self._served.result(WAIT_S)

    @property
    def port(self) -> int:
        return int(self.url.rpartition(":")[2])

    def __enter__(self) -> Self:
        self._thread.start()
        self._served.result(WAIT_S)
        self.client = httpx.Client(base_url=self.url, timeout=60, auth=self._auth, verify=self._plan.peer_tls or True)
        wait_until(lambda: self.client.get("/health").status_code == 200)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.client.close()
        self._loop.call_soon_threadsafe(self._stopped.set)
        self._thread.join(WAIT_S)
        assert not self._thread.is_alive()

    def _run(self) -> None:
        try:
            asyncio.run(self._serve())
        except BaseException as error:
            if self._served.done():
                raise
            self._served.set_exception(error)

    async def _serve(self) -> None:
        self._loop, self._stopped = asyncio.get_running_loop(), asyncio.Event()
        async with serving_worker(self._plan, self._catalog) as worker:
            self._served.set_result(worker.url)
            stopped = asyncio.create_task(self._stopped.wait())
            await asyncio.wait([stopped, worker.ended], return_when=asyncio.FIRST_COMPLETED)
            if worker.ended.done():
                worker.ended.result()

    def __call__(self, what: str, body: Any = None, **options: Any) -> tuple[int, Any]:
        method, path = what.split(" ", 1)
        response = self.client.request(method, path, content=None if body is None else json.dumps(body), **options)
        return response.status_code, response.json() if response.content else None

    def states(self, connector: str) -> list[str]:
        """Of the connector, and then of its tasks."""
        status, data = self(f"GET /connectors/{connector}/status")
        return [data["connector"]["state"], *(task["state"] for task in data["tasks"])] if status == 200 else []

    def wait_for(self, connector: str, *states: str) -> None:
        wait_until(lambda: self.states(connector) == [*states])
