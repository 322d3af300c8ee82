"""A copy of examples/pipeline whose files and commands use free ports."""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from tests.support.odradek_node import free_port
from tests.support.polling import eventually

PROJECT = Path(__file__).resolve().parents[2]
EXAMPLE = PROJECT / "examples/pipeline"
DATABASE, BROKER, CONSOLE, REGISTRY, CONNECT, SQL, STREAMS, POSTGRES = 5544, 9092, 8080, 8081, 8083, 8088, 8090, 5433
TIMEOUT_S = 120


def connector_config(database_port):
    """A connector for the example's table, for tests that vary its settings."""
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": str(database_port),
        "database.user": "postgres",
        "database.dbname": "postgres",
        "table.include.list": "public.orders",
        "topic.prefix": "shop",
        "topic.repair": "true",
        "errors.retry.timeout": "-1",
        "value.converter": "io.confluent.connect.avro.AvroConverter",
    }


class Pipeline:
    def __enter__(self):
        # Unlike pytest's directories, this one is open to the user that PostgreSQL runs as.
        self.directory = Path(tempfile.mkdtemp(prefix="odradek-pipeline-"))
        self.directory.chmod(0o755)
        self.ports = {port: free_port() for port in (DATABASE, BROKER, CONSOLE, REGISTRY, CONNECT, SQL, STREAMS, POSTGRES)}
        self._processes = {}
        for path in (*EXAMPLE.glob("*.*"), *EXAMPLE.glob("platform/**/*.*")):
            copy = self.directory / path.relative_to(EXAMPLE)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(self.localized(path.read_text()))
        self._environment = os.environ | {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "PSQLRC": os.devnull,
            **dict.fromkeys(("XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME"), str(self.directory)),
        }
        services = f"--registry {self.url(REGISTRY)} --connect {self.url(CONNECT)} --sql {self.url(SQL)}"
        self.run(f"odradek context add pipeline -b 127.0.0.1:{BROKER} {services}")
        return self

    def __exit__(self, *_):
        for port in reversed(list(self._processes)):
            self.kill(port)
        shutil.rmtree(self.directory, ignore_errors=True)

    def localized(self, text):
        return re.sub(r"\b\d{4}\b", lambda found: str(self.ports.get(int(found[0]), found[0])), text)

    def url(self, port):
        return f"http://127.0.0.1:{self.ports[port]}"

    def run(self, line, check=True):
        options = {"cwd": self.directory, "env": self._environment, "stdin": subprocess.DEVNULL, "capture_output": True}
        done = subprocess.run(["sh", "-c", self.localized(line)], text=True, check=False, timeout=TIMEOUT_S, **options)
        sys.stderr.write(done.stderr)
        if check and done.returncode != 0:
            # pytest's summary shows only the start of the message.
            raise AssertionError(f"{done.stderr[-1_000:]!r} with exit code {done.returncode} from: {line}")
        return done.stdout

    def expect(self, line, output):
        eventually(lambda: self.run(line, check=False), output, TIMEOUT_S)

    def follow_transcript(self, block):
        """Run each `$` line of a page's block. One with output is repeated until it prints that."""
        for step in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
            line, shown = step.split("\n", 1)
            if shown:
                self.expect(line, shown)
            else:
                self.run(line)

    def start(self, line, *ports):
        """Start a server, and wait until it listens on `ports`. The first port identifies it."""
        environment = self._environment if DATABASE in ports else self._environment | {"TMPDIR": str(self.directory)}
        command = ["sh", "-c", f"exec {self.localized(line)}"]
        process = subprocess.Popen(command, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL, start_new_session=True)
        self._processes[ports[0]] = process
        eventually(lambda: process.poll() is not None or all(map(self._is_listening, ports)), True, TIMEOUT_S)
        assert process.poll() is None, line
        if DATABASE in ports:
            self.expect(f"psql -h 127.0.0.1 -p {DATABASE} -U postgres -At -c 'SELECT 1'", "1\n")

    def kill(self, port):
        process = self._processes.pop(port)
        # PostgreSQL's children have their own process groups. SIGQUIT ends them all without a checkpoint, as a crash does.
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGQUIT if port == DATABASE else signal.SIGKILL)
        process.wait()

    def _is_listening(self, port):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.ports[port])) == 0
