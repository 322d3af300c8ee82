"""Modules that wait for their first use, made for the test, and those of a node in a process of its own."""

from __future__ import annotations

import importlib
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType

import pytest

from odradek.base.lazy_imports import LaterModule, put_off

NAME = "seldom_used_by_tests"


@pytest.fixture
def source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file of a module that nobody has imported."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, NAME, raising=False)
    return tmp_path / f"{NAME}.py"


def test_module_is_loaded_by_the_first_look_into_it(source: Path) -> None:
    source.write_text("import pathlib\npathlib.Path(__file__).with_suffix('.loaded').touch()\nanswer = 42\n")
    put_off(NAME)

    module = importlib.import_module(NAME)
    assert not source.with_suffix(".loaded").exists()
    assert module.answer == 42
    assert source.with_suffix(".loaded").exists()
    assert type(module) is ModuleType
    with pytest.raises(AttributeError, match="question"):
        module.question  # noqa: B018


def test_module_is_loaded_once_when_threads_look_at_the_same_time(source: Path) -> None:
    source.write_text("import time\nfirst = object()\ntime.sleep(0.01)\nlast = object()\n")
    put_off(NAME)
    module = sys.modules[NAME]

    with ThreadPoolExecutor(8) as pool:
        seen = set(pool.map(lambda name: getattr(module, name), ["last", "first"] * 8))

    assert seen == {module.first, module.last}


def test_module_that_cannot_be_loaded_says_so_each_time(source: Path) -> None:
    source.write_text("raise OSError('too many open files')\n")
    put_off(NAME)

    for _ in range(2):
        with pytest.raises(OSError, match="too many open files"):
            sys.modules[NAME].anything  # noqa: B018


def test_module_that_is_not_there_or_loaded_already_is_left_alone() -> None:
    put_off("no_such_module_anywhere", "os")

    assert "no_such_module_anywhere" not in sys.modules
    assert not isinstance(os, LaterModule)


def test_error_is_logged_with_its_traceback_when_no_descriptor_is_left(tmp_path: Path) -> None:
    program = tmp_path / "program.py"
    program.write_text("""
from odradek.base.lazy_imports import NOT_FOR_START, put_off
put_off(*NOT_FOR_START)
import logging, os, resource, sys
from odradek.base.structured_log import HumanFormatter, JsonFormatter
resource.setrlimit(resource.RLIMIT_NOFILE, (32, 32))
try:
    while True:
        os.open(os.devnull, os.O_RDONLY)
except OSError:
    record = logging.makeLogRecord({"msg": "it failed", "levelno": logging.ERROR, "exc_info": sys.exc_info()})
    print(HumanFormatter().format(record), JsonFormatter().format(record))
""")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    output = subprocess.check_output([sys.executable, program], env=environment, text=True)

    assert (output.count("it failed"), output.count("Too many open files")) == (2, 2)


def test_node_has_no_tls_until_a_connection_needs_it() -> None:
    program = (
        "import sys\n"
        "from odradek.base.lazy_imports import ASYNCIO_TLS, NOT_FOR_START, SELDOM_USED, put_off\n"
        "put_off(*SELDOM_USED, *NOT_FOR_START, ASYNCIO_TLS)\n"
        "import asyncio, odradek.cli.node.up, odradek.broker.main, odradek.broker.assembly\n"
        "from odradek.net.network import SystemNetwork\n"
        "async def talk():\n"
        "    server = await asyncio.start_server(lambda reader, writer: writer.close(), '127.0.0.1', 0)\n"
        "    (await SystemNetwork().connect(*server.sockets[0].getsockname())).close()\n"
        "    print(*sorted({'_ssl', '_hashlib', '_lzma', '_bz2'} & sys.modules.keys()))\n"
        "    print(*sorted(name for name in NOT_FOR_START if type(sys.modules[name]).__name__ == 'module'))\n"
        "    try: await asyncio.open_connection(*server.sockets[0].getsockname(), ssl=True)\n"
        "    except ConnectionError: print('_ssl' in sys.modules)\n"
        "asyncio.run(talk())\n"
    )
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run([sys.executable, "-c", program], env=environment, check=True, stdout=subprocess.PIPE, text=True)

    assert done.stdout == "\n\nTrue\n"
