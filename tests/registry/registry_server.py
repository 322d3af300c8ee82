"""A registry of ours in a thread of this process, over real sockets: what clients see of it."""

from __future__ import annotations

import asyncio
import ssl
from concurrent.futures import Future
from threading import Thread
from types import TracebackType
from typing import Self

from odradek.registry.leadership import ElectionSettings
from odradek.registry.registry import Rules
from odradek.registry.schemas_topic import TOPIC_DEFAULT, TopicSettings
from odradek.registry.serving import RegistrySettings, serving_registry
from odradek.schema.formats import parse
from odradek.web.access.settings import AccessSettings
from odradek.web.host import HostSettings
from odradek.web.serving import ServerAddress, TlsFiles

WAIT_S = 60.0


class RegistryServer:
    """`with RegistryServer(kafka.bootstrap) as registry:` and `registry.url` is its address."""

    def __init__(
        self,
        bootstrap: str,
        *,
        rules: Rules | None = None,
        topic: str = TOPIC_DEFAULT,
        access: AccessSettings | None = None,
        client: dict[str, str] | None = None,
        tls: TlsFiles | None = None,
        port: int = 0,
        group: str | None = None,
        session_s: float = 10.0,
        leader_tls: ssl.SSLContext | None = None,
    ) -> None:
        self._settings = RegistrySettings(
            topic=TopicSettings(bootstrap=bootstrap, topic=topic, client=client or {}),
            host=HostSettings(address=ServerAddress("127.0.0.1", port), tls=tls),
            rules=rules or Rules(),
            election=ElectionSettings(group=group or f"registries of {topic}", heartbeat_s=0.1, session_s=session_s, leader_tls=leader_tls),
            access=access or AccessSettings(),
        )
        self._served: Future[str] = Future()
        self._thread = Thread(target=self._run, name="registry")

    @property
    def url(self) -> str:
        return self._served.result(WAIT_S)

    def __enter__(self) -> Self:
        self._thread.start()
        self._served.result(WAIT_S)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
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
        async with serving_registry(self._settings, parse) as served:
            self._served.set_result(served.url)
            await self._stopped.wait()
