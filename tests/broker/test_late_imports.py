"""Nothing has to be imported for a request any more, once a node has had many clients and rested for a while."""

from __future__ import annotations

import ast
import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

import pytest

import odradek
from odradek.broker import late_imports

SOURCES = Path(odradek.__file__).parent
ROOMS = ("base", "broker", "controller", "coordinator", "metadata", "net", "protocol", "raft", "records", "replication", "storage", "wire")
# Loaded before the node serves, where it is asked for at all.
AT_THE_START = {
    # Only for the messages of commands.
    "difflib",
    "cryptography.hazmat.primitives.serialization",
    "gssapi",
    "gssapi.exceptions",
    "importlib.metadata",
    "shlex",
    "joserfc",
    "joserfc.errors",
    "joserfc.jwk",
    # Only for fork servers, which a node does not use.
    "multiprocessing",
    "obstore",
    "obstore.store",
    "odradek.broker.access.audit",
    "odradek.broker.authentication.entrance",
    # A standby imports it when it connects to a secured primary.
    "odradek.broker.authentication.node_network",
    # A standby imports these when it stores or opens a link with encrypted credentials.
    "cryptography.exceptions",
    "cryptography.hazmat.primitives.ciphers.aead",
    "odradek.broker.authentication.token_keys",
    "odradek.security.self_signed",
    "odradek.security.signing_keys",
    "odradek.broker.metrics.cleaner",
    "odradek.broker.metrics.standby",
    "odradek.broker.fetch.remote_access",
    "odradek.broker.metrics.disks",
    "odradek.broker.metrics.endpoint",
    "odradek.broker.metrics.flush_times",
    "odradek.broker.metrics.health",
    "odradek.broker.metrics.high_watermarks",
    "odradek.broker.metrics.lag",
    "odradek.broker.metrics.process",
    "odradek.broker.metrics.quorum",
    "odradek.broker.metrics.quorum_traffic",
    "odradek.broker.metrics.workers",
    "odradek.broker.metrics.replicas",
    "odradek.broker.metrics.request_errors",
    "odradek.broker.metrics.request_times",
    "odradek.base.prometheus",
    "odradek.broker.metrics.scrubber",
    "odradek.broker.metrics.self_balancing",
    "odradek.broker.metrics.share_groups",
    "odradek.broker.metrics.streams_groups",
    "odradek.broker.metrics.tiering",
    "odradek.broker.metrics.topics",
    # A lookup thread imports this one, and a failure is retried like any other failed lookup.
    "odradek.broker.produce.schemas.registry",
    "odradek.broker.quorum.balancing_driver",
    "odradek.broker.quorum.topic_writer",
    "odradek.broker.replicas.tiered_start",
    "odradek.broker.share.metrics",
    "odradek.broker.tables.metrics",
    "odradek.broker.tiering.assembly",
    "odradek.buckets.object_bucket",
    "odradek.net.kerberos",
    "odradek.security.kerberos_names",
    "odradek.security.sasl.kerberos",
}
# What few nodes ever need, and each would pay for with its start and its memory.
NOT_AT_THE_START = {
    "odradek.serde",
    "odradek.values",
    "odradek.broker.produce.schemas",
    "odradek.records.schema_ids",
    "odradek.broker.metrics.client_subscriptions",
    "odradek.broker.metrics.pushed_metrics",
    "odradek.base.prometheus",
    "odradek.broker.share.path",
    "odradek.cli.node.port_owner",
    "odradek.client.connection.core.address",
    "odradek.config.group.table",
    "odradek.protocol.messages.vote",
    "odradek.schema.compatibility",
    "odradek.security.jaas",
    "odradek.security.sasl.scram",
    "odradek.web.login",
}


def imported_in_functions() -> Iterator[str]:
    """Every module that some function of a node imports when it is called."""
    for path in (path for room in ROOMS for path in (SOURCES / room).rglob("*.py")):
        for function in (
            node for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        ):
            for node in ast.walk(function):
                if isinstance(node, ast.Import):
                    yield from (alias.name for alias in node.names)
                elif isinstance(node, ast.ImportFrom) and node.module is not None:
                    below = [f"{node.module}.{alias.name}" for alias in node.names]
                    modules = [name for name in below if node.module.startswith("odradek.") and _is_module(name)]
                    yield from modules or [node.module]


def _is_module(name: str) -> bool:
    return (SOURCES.parent / Path(*name.split("."))).with_suffix(".py").exists()


def _is_installed(name: str) -> bool:
    try:
        return find_spec(name) is not None
    except ModuleNotFoundError:
        # Its package is missing.
        return False
    except ValueError:
        # It is loaded, and has put something else in its own place.
        return True


def test_everything_that_a_request_can_need_is_loaded_ahead() -> None:
    program = (
        "import sys, odradek.broker.main as _\n"
        "from odradek.broker.late_imports import late_modules, load\n"
        "for name in late_modules(): load(name)\n"
        "print(*sys.modules)"
    )
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    output = subprocess.run([sys.executable, "-c", program], env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout
    loaded = set(output.split())
    wanted = {name for name in imported_in_functions() if _is_installed(name)} - AT_THE_START
    handlers = {f"odradek.broker.handlers.{path.stem}" for path in (SOURCES / "broker" / "handlers").glob("[a-z]*.py")}
    messages = {f"odradek.protocol.messages.{path.stem}" for path in (SOURCES / "protocol" / "messages").glob("[a-z]*.py")}
    assert (wanted | handlers | messages) - loaded == set()


def test_what_the_command_line_has_put_off_is_loaded_ahead_too() -> None:
    program = """
import sys
from odradek.base.lazy_imports import LaterModule
from odradek.cli.main import main
sys.argv = ["odradek", "up", "--help"]
main()
import odradek.broker.main
from odradek.broker.late_imports import late_modules, load
def waiting():
    return [name for name, module in sys.modules.items() if type(module) is LaterModule and name.startswith(("odradek.", "shutil"))]
assert "odradek.controller.topic_deletion" in waiting()
for name in late_modules():
    load(name)
assert not waiting(), waiting()
"""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run([sys.executable, "-c", program], env=environment, check=False, capture_output=True, text=True)

    assert (done.returncode, done.stderr) == (0, "")


def test_large_libraries_wait_for_their_first_use_which_needs_no_free_descriptor() -> None:
    program = """
import asyncio, os, resource, sys
from contextlib import suppress
from odradek.broker import late_imports
from odradek.records.compression import Codec, compress, decompress
late_imports.STEP_S = 0
asyncio.run(late_imports.load_late(lambda _, then: then(), lambda: 0, lambda: None))
assert not {"re2", "cramjam"} & sys.modules.keys()
resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
def take_all():
    with suppress(OSError):
        while True:
            os.open(os.devnull, os.O_RDONLY)
take_all()
from odradek.coordinator.group.consumer.topic_regex import complaint_about, matching
assert matching("a.*", ["ab", "b", "aé"]) == {"ab", "aé"} and complaint_about("(") is not None
take_all()
assert decompress(Codec.SNAPPY, compress(Codec.SNAPPY, b"hello"), 5) == b"hello"
"""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run([sys.executable, "-c", program], env=environment, check=False, capture_output=True, text=True)

    assert (done.returncode, done.stderr) == (0, "")


def test_modules_are_loaded_one_at_a_time_and_in_rests(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(late_imports, "STEP_S", 0)
    loaded: list[str] = []
    monkeypatch.setattr(late_imports, "load", loaded.append)
    turns, seen = iter(range(10_000)), []

    def turns_count() -> int:
        """Busy until the first module is loaded, quiet from then on."""
        seen.append(len(loaded))
        return 0 if loaded else next(turns)

    asyncio.run(late_imports.load_late(lambda _, then: then(), turns_count, lambda: loaded.append("all")))
    assert loaded == [*late_imports.late_modules(), "all"]
    assert seen.count(0) == 2 * late_imports.BUSY_STEPS_MAX
    assert {seen.count(after) for after in range(1, len(loaded) - 1)} == {2}


def test_logins_and_certificates_are_not_loaded_when_no_listener_wants_them() -> None:
    program = "import sys\nfrom tests.support.node_in_process import NodeInProcess\nwith NodeInProcess({}) as node: print(*sys.modules)"
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    output = subprocess.run([sys.executable, "-c", program], env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout

    assert [name for name in output.split() if name.startswith("odradek.broker.authentication")] == []


def test_start_of_a_node_loads_nothing_that_few_nodes_need() -> None:
    program = "import sys, odradek.cli.node.up, odradek.broker.main\nprint(*sys.modules)"
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    output = subprocess.run([sys.executable, "-c", program], env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout

    assert NOT_AT_THE_START & set(output.split()) == set()
