"""Tools of Apache Kafka and Java consumers, many of them in one JVM that stays.

`java/ToolServer.java` runs the `main` of a tool in a thread, unchanged, with its output caught; here are the process, the questions to
it and the responses, which a thread of our own gives to whoever waits for them. `shared` is the JVM of this process: its start costs more
than most tools do.
"""

import atexit
import base64
import itertools
import json
import queue
import subprocess
import tempfile
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from tests.support.reference_kafka import TOOL_SECONDS_MAX, ReferenceFailure, ToolOutcome, compiled_classes, java_command, short_run

SOURCE: Final = Path(__file__).with_name("java") / "ToolServer.java"
_CLOSE_SECONDS_MAX: Final = 30
# Lines of one consumer that nobody has asked for yet; a scenario reads some hundreds of records.
_UNREAD_LINES_MAX: Final = 100_000

Response = dict[str, Any]


class ToolServer:
    def __init__(self) -> None:
        """Raises ReferenceFailure when there is no Apache Kafka."""
        command = java_command(short_run("-Xmx384m", "-Duser.timezone=UTC"), "WARN", "ToolServer", [], classes=compiled_classes(SOURCE))
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115 -- lives as long as the process, closed in close()
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, text=True)
        self.has_admin_clients = False
        self._lock = threading.Lock()
        self._question_ids = itertools.count(1)
        self._responses_by_question: dict[int, queue.Queue[Response]] = {}
        self._reader = threading.Thread(target=self._read_responses, daemon=True)
        self._reader.start()

    def run(
        self,
        class_name: str,
        arguments: Sequence[str],
        *,
        standard_input: bytes = b"",
        seconds_max: float = TOOL_SECONDS_MAX,
        properties: Mapping[str, str] | None = None,
    ) -> ToolOutcome:
        """Run one tool to its end. `properties` are set for the whole JVM, and stay.

        Raises:
            ReferenceFailure: the tool did not end in time, or the JVM is gone.
        """
        question_id, responses = self._ask(
            {
                "op": "run",
                "class": class_name,
                "arguments": list(arguments),
                "input": base64.b64encode(standard_input).decode(),
                "properties": dict(properties or {}),
            }
        )
        try:
            response = responses.get(timeout=seconds_max)
        except queue.Empty as failure:
            raise ReferenceFailure(f"{class_name} did not end within {seconds_max} s: {self._errors_tail()}") from failure
        if "exit" not in response:
            raise ReferenceFailure(f"the JVM of the tools has ended: {self._errors_tail()}")
        del self._responses_by_question[question_id]
        self.has_admin_clients = response["has_admin_clients"]
        return ToolOutcome(exit_code=response["exit"], output=base64.b64decode(response["output"]), errors=response["errors"])

    def consume(self, topic: str, settings: Mapping[str, str]) -> RunningConsumer:
        """Begin a VerifiableConsumer, which commits whatever it has been given."""
        question_id, responses = self._ask({"op": "consume", "topic": topic, "settings": dict(settings)})
        return RunningConsumer(self, question_id, responses)

    def begin_close(self, consumer_id: int) -> None:
        self._send({"op": "close", "id": consumer_id})

    def close(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()
        try:
            self._process.wait(timeout=_CLOSE_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._reader.join()
        self._errors.close()

    def _ask(self, question: Mapping[str, object]) -> tuple[int, queue.Queue[Response]]:
        responses: queue.Queue[Response] = queue.Queue(_UNREAD_LINES_MAX)
        question_id = next(self._question_ids)
        self._responses_by_question[question_id] = responses
        self._send({**question, "id": question_id})
        return question_id, responses

    def _send(self, question: Mapping[str, object]) -> None:
        assert self._process.stdin is not None
        with self._lock:
            try:
                self._process.stdin.write(json.dumps(question) + "\n")
                self._process.stdin.flush()
            except BrokenPipeError as failure:
                raise ReferenceFailure(f"the JVM of the tools has ended: {self._errors_tail()}") from failure

    def _read_responses(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            response = json.loads(line)
            self._responses_by_question[response["id"]].put(response)
        for responses in list(self._responses_by_question.values()):
            responses.put({"ended": True})

    def _errors_tail(self) -> str:
        self._errors.seek(0)
        return self._errors.read()[-2000:].decode(errors="replace")


_shared: list[ToolServer] = []
_starting = threading.Lock()


def shared() -> ToolServer:
    """The server of this process, started when it is first asked for.

    Raises:
        ReferenceFailure: there is no Apache Kafka.
    """
    # The members of a group ask for it at one time, each in its own thread.
    with _starting:
        if not _shared:
            server = ToolServer()
            atexit.register(server.close)
            _shared.append(server)
    return _shared[0]


def close_shared_if_leaking() -> None:
    """Some tools exit without closing their admin client. After its broker has stopped, such a client reconnects in a busy loop."""
    with _starting:
        if _shared and _shared[0].has_admin_clients:
            server = _shared.pop()
            atexit.unregister(server.close)
            server.close()


class RunningConsumer:
    """One VerifiableConsumer at work, as the lines that it prints."""

    def __init__(self, server: ToolServer, consumer_id: int, responses: queue.Queue[Response]) -> None:
        self._server = server
        self._consumer_id = consumer_id
        self._responses_by_question = responses
        self._has_ended = False

    def events(self, seconds_max: float) -> list[Response]:
        """What it has printed since the last call; waits for the first line for `seconds_max` at most."""
        events: list[Response] = []
        while not self._has_ended:
            try:
                response = self._responses_by_question.get(block=not events, timeout=seconds_max)
            except queue.Empty:
                break
            self._has_ended = "ended" in response
            if not self._has_ended:
                events.append(response["event"])
        return events

    @property
    def has_ended(self) -> bool:
        return self._has_ended

    def close(self) -> list[Response]:
        """Leave the group; what was printed until the end."""
        events: list[Response] = []
        self._server.begin_close(self._consumer_id)
        while not self._has_ended:
            more = self.events(_CLOSE_SECONDS_MAX)
            assert more or self._has_ended, "the consumer does not come to its end"
            events += more
        return events
