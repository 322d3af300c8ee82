"""One process for each client library, which runs the members of all seeds as threads.

A host reads one JSON command per line: `{"op": "start", ...}` with the fields of `plan.Start`, `group` and `session_ms`, or
`{"op": "stop", "member": NAME}`. The topic and the client id have the group's name. The host prints these events:

    {"event": "ready"}
    {"event": "handled", "member": NAME, "jobs": [KEY, ...]}      before the member commits or acknowledges them
    {"event": "closed", "member": NAME, "error": TEXT}            with an error only if the client has failed for good

A job's key starts with its kind. A share consumer accepts `good` jobs, releases `flaky` ones once and `failing` ones always, and rejects
`rejected` ones. The environment variable KAFKA_SECURITY has the credentials, as for the conformance tests' franz-go.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Self

from tests.support.reference_kafka import compiled_classes, java_command, short_run
from tests.system.conformance.clients import toolchain
from tests.system.integration.fleets.librdkafka_log import ASSIGNED_WHILE_CLOSING, LibrdkafkaLog
from tests.system.integration.fleets.plan import SESSION_MS, Start

HERE = Path(__file__).parent


def host_command(library: str, bootstrap: str) -> list[str]:
    if library == "java":
        return java_command(short_run("-Xmx384m"), "WARN", "FleetHost", [bootstrap], classes=compiled_classes(HERE / "FleetHost.java"))
    if library == "franz-go":
        return [str(toolchain.franz_go_program()), bootstrap, "fleet"]
    return [sys.executable, str(HERE / "librdkafka_host.py"), bootstrap]


@dataclass(slots=True)
class Member:
    on_handled: Callable[[list[str]], None]
    closed: asyncio.Event = field(default_factory=asyncio.Event)
    error: str | None = None


class Host:
    def __init__(self, library: str, bootstrap: str, environment: Mapping[str, str], directory: Path) -> None:
        self._command = host_command(library, bootstrap)
        self._environment = {**os.environ, **environment}
        self._log = directory / f"{library}.log"
        self._members: dict[str, Member] = {}
        self._debug_log = LibrdkafkaLog() if library == "librdkafka" else None
        self._log_position = 0

    async def __aenter__(self) -> Self:
        pipe = asyncio.subprocess.PIPE
        with self._log.open("w") as log:
            self._process = await asyncio.create_subprocess_exec(*self._command, stdin=pipe, stdout=pipe, stderr=log, env=self._environment)
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._input, self._output = self._process.stdin, self._process.stdout
        assert await self._output.readline(), f"the host did not start: see {self._log}"
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._process.returncode is None:
            self._process.kill()
        await self._process.wait()

    async def read_events(self) -> None:
        """Run until cancelled."""
        async for line in self._output:
            event = json.loads(line)
            member = self._members[event["member"]]
            if event["event"] == "handled":
                member.on_handled(event["jobs"])
            else:
                member.error = event.get("error")
                member.closed.set()
        raise AssertionError(f"the host exited with code {await self._process.wait()}: see {self._log}")

    def start(self, group: str, start: Start, on_handled: Callable[[list[str]], None]) -> Member:
        member = self._members[start.member] = Member(on_handled)
        self._send({"op": "start", "group": group, "session_ms": SESSION_MS, **asdict(start)})
        return member

    def stop(self, name: str) -> None:
        self._send({"op": "stop", "member": name})

    def inspect_unclosed(self, name: str, *, is_share: bool) -> str:
        """Describe a stopped member that has not closed. One with librdkafka's known hang counts as closed with an error."""
        if self._debug_log is None:
            return f"see {self._log.name}"
        with self._log.open("rb") as log:
            log.seek(self._log_position)
            for line in log:
                if not line.endswith(b"\n"):
                    break
                self._log_position += len(line)
                self._debug_log.add(line.decode(errors="replace"))
        if is_share and self._debug_log.was_assigned_while_closing(name):
            self._members[name].error = ASSIGNED_WHILE_CLOSING
            self._members[name].closed.set()
        return self._debug_log.describe(name)

    def freeze(self) -> None:
        self._process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self._process.send_signal(signal.SIGCONT)

    def _send(self, command: Mapping[str, object]) -> None:
        self._input.write(json.dumps(command).encode() + b"\n")
