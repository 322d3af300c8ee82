"""A new user's first steps work after `make run` alone on the newest supported Python, and without the calls that only Linux has."""

import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from odradek.base.identifiers import TopicPartition
from tests.docs.test_documents import PROJECT, indented_block_with, text_of
from tests.simulator.checkers.transaction_operations import Isolation
from tests.support.odradek_node import free_port
from tests.support.other_systems import imitating
from tests.support.polling import eventually
from tests.system.conformance.clients.client import Message
from tests.system.conformance.clients.librdkafka import Librdkafka
from tests.system.integration.reading import read_to_end

NEWEST_PYTHON = shutil.which(os.environ.get("ODRADEK_NEWEST_PYTHON", "python3.14"))
WAIT_S = 300
PUBLISH_ORDER = """
import json
from odradek.client.blocking import Producer

def publish_order(number, bootstrap, topic):
    with Producer(bootstrap) as producer:
        producer.send(topic, json.dumps({"order": number}))
"""

pytestmark = pytest.mark.timeout(900)


class NewUser:
    """Terminals in `folder` with the programs of `binaries`. Free ports replace the default ones."""

    def __init__(self, folder, binaries, environment):
        self.folder = folder
        self.port = free_port()
        self.ports = {name: free_port() for name in ("registry", "connect", "sql", "console", "rest")}
        self.port_options = " ".join(f"--{name}-port {port}" for name, port in self.ports.items())
        self.environment = {name: value for name, value in environment.items() if not name.startswith(("PYTEST", "MAKE", "MFLAGS"))} | {
            "PATH": f"{binaries}{os.pathsep}{environment['PATH']}",
            "XDG_CONFIG_HOME": str(folder / "config"),
            "ODRADEK_SQL_SERVER": f"http://127.0.0.1:{self.ports['sql']}",
        }

    def run(self, line):
        done = subprocess.run(line, shell=True, cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=WAIT_S)
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
        return done.stdout

    @contextmanager
    def terminal(self, line):
        """Run a command until Ctrl-C. Yields a function that waits for a text in its output, and returns the output."""
        log = self.folder / f"{'-'.join(line.split()[:2])}.log"
        with log.open("w") as file:
            process = subprocess.Popen(
                f"exec {line}", shell=True, cwd=self.folder, env=self.environment, stdout=file, stderr=file, start_new_session=True
            )

        def output_with(text):
            eventually(lambda: text in log.read_text() or process.poll() is not None, True, WAIT_S)
            assert text in log.read_text()
            return log.read_text()

        try:
            yield output_with
        finally:
            print(log.read_text())
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGINT)
            process.wait(WAIT_S)

    def save(self, name, text):
        (self.folder / name).write_text(text.replace("127.0.0.1:9092", f"127.0.0.1:{self.port}"))

    def page(self, path):
        return httpx.get(f"http://127.0.0.1:{self.ports['console']}/c/local/{path}", timeout=WAIT_S).raise_for_status().text


def first_block(document, language):
    return re.search(rf"```{language}\n(.*?)```", text_of(document), re.DOTALL)[1]


def follow_the_readme(user):
    user.run(f"odradek context add local -b 127.0.0.1:{user.port}")
    assert user.run('echo "hello, world" | odradek produce greetings && odradek consume greetings -e') == "hello, world\n"
    curl = re.search(r"\$ (curl .*)", text_of("README.md"))[1]
    assert '"offset":0' in user.run(curl.replace(":8082", f":{user.ports['rest']}"))
    user.save("hello.py", indented_block_with("README.md", "import Consumer"))
    assert user.run("python hello.py") == "b'hello, world'\n"
    user.save("test_order.py", PUBLISH_ORDER + indented_block_with("README.md", "def test_order"))
    user.run("pytest test_order.py")

    assert "desk" in user.run(indented_block_with("README.md", "odradek generate").replace("$ ", ""))
    assert "desk" in user.run(indented_block_with("README.md", "MATERIALIZED VIEW").replace("$ ", ""))
    user.save("totals.py", indented_block_with("README.md", "import Streams"))
    with user.terminal("odradek streams run totals.py --set state.dir=state") as output_with:
        output_with("desk")


def take_first_steps(user):
    follow_the_readme(user)
    user.save("sales.csv", first_block("docs/sql.md", "csv"))
    user.run("odradek produce sales sales.csv --key-from shop")
    counted = user.run('odradek sql -e "SELECT shop, COUNT(*) AS n FROM sales GROUP BY shop ORDER BY shop"')
    assert counted.split() == ["SHOP", "N", "berlin", "3", "paris", "1"]
    user.run("""odradek sql -e "CREATE STREAM sold (amount INT) WITH (KAFKA_TOPIC = 'sales', VALUE_FORMAT = 'JSON')" """)

    user.save("revenue.py", first_block("docs/streams.md", "python"))
    user.run("odradek topic create orders revenue --partitions 1")
    port = free_port()
    with user.terminal(f"odradek streams run revenue.py --listen {port} --set state.dir=state") as output_with:
        output_with("is RUNNING")
        user.run("""echo '{"shop": "berlin", "status": "paid", "cents": 250}' | odradek produce orders --key-from shop""")
        query = f"odradek streams query revenue-per-minute berlin --url http://127.0.0.1:{port} || true"
        eventually(lambda: "250" in user.run(query).split(), True, WAIT_S)

        for path, shown in {"topics": "sales", "sql": "SOLD", "streams": "revenue"}.items():
            eventually(lambda path=path, shown=shown: shown in user.page(path), True)
        assert [path for path in ("schemas", "connect", "sql", "streams") if "is configured" in user.page(path)] == []


def test_readme_examples_work_with_a_third_party_client(tmp_path):
    user = NewUser(tmp_path, Path(sys.executable).parent, os.environ)
    client = Librdkafka(f"127.0.0.1:{user.port}")

    with user.terminal(f"odradek up --all --data data --port {user.port} {user.port_options}") as output_with:
        output_with("console is ready")
        output_with("REST proxy is ready")
        follow_the_readme(user)
        client.write("greetings", 0, [Message(value=b"from librdkafka")])

        (read,) = read_to_end(f"127.0.0.1:{user.port}", [TopicPartition("greetings", 0)], Isolation.READ_COMMITTED).values()
        assert read.records == [(0, b"hello, world"), (1, b"hello, world"), (2, b"from librdkafka")]
        assert user.run("odradek consume greetings -e").endswith("from librdkafka\n")
        eventually(lambda: "purchases" in user.page("topics"), True)


def test_first_steps_work_without_the_calls_that_only_linux_has(tmp_path):
    user = NewUser(tmp_path, Path(sys.executable).parent, imitating("macos"))

    with user.terminal(f"odradek up --all --data data --port {user.port} {user.port_options}") as output_with:
        output_with("console is ready")
        output_with("REST proxy is ready")
        take_first_steps(user)


@pytest.mark.skipif(NEWEST_PYTHON is None, reason="there is no python3.14 on the path")
@pytest.mark.skipif(shutil.which("cc") is None, reason="there is no C compiler")
def test_make_run_gives_the_whole_product_and_its_second_start_is_compiled(tmp_path):
    for name in ("Makefile", "setup.py", "pyproject.toml", "constraints.txt", "README.md", "LICENSE"):
        shutil.copy(PROJECT / name, tmp_path)
    built = shutil.ignore_patterns("*.so", "__pycache__", "*.egg-info", "compilation.txt")
    for name in ("src", "tools"):
        shutil.copytree(PROJECT / name, tmp_path / name, ignore=built)
    # Compiling the whole list would take minutes.
    (tmp_path / "src/odradek/compiled_modules.txt").write_text("odradek.wire.frame_cursor\n")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("ODRADEK_", "PYTHON", "VENV", "DATA"))}
    user = NewUser(tmp_path, tmp_path / ".venv/bin", environment)
    make_run = f"make run PYTHON='{NEWEST_PYTHON}' HOST=127.0.0.1 PORT={user.port} UP_ARGUMENTS='{user.port_options}'"

    with user.terminal(make_run) as output_with:
        output_with("console is ready")
        output_with("REST proxy is ready")
        take_first_steps(user)
        output_with("the next start will be compiled")

    with user.terminal(make_run) as output_with:
        assert re.search(r"Python 3\.14\S*, compiled\n", output_with("console is ready"))
        assert user.run("odradek consume greetings -e") == "hello, world\n" * 2
