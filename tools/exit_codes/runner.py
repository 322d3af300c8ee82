"""Runs many command lines with the `odradek` package on PYTHONPATH, which can be that of an earlier release.

    python runner.py table            prints the commands and their examples
    python runner.py run < JOB.json   prints the outcome of each line

A new interpreter for each line would spend most of its time on imports, so each line runs in a fork of this process.
A line may use only the job's ports on loopback. Any other address ends it before it connects, so a default never reaches a real service.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
from collections.abc import Collection, Iterator, Mapping
from importlib import import_module
from pathlib import Path
from typing import Any, Final, NoReturn

from odradek.cli.commands import COMMANDS
from odradek.cli.entry import Entry
from odradek.cli.kafka_scripts.script import SCRIPTS
from odradek.cli.main import main as run_command

LOOPBACK_HOSTS: Final = ("127.0.0.1", "::1", "localhost")
# Outcomes other than an exit code.
STILL_RUNNING: Final = "still running"
FOREIGN_ADDRESS: Final = "foreign address"
_FOREIGN_ADDRESS_CODE: Final = 99


def commands(entries: Mapping[str, Entry], path: str = "") -> Iterator[dict[str, Any]]:
    for name, entry in entries.items():
        if entry.module:
            parser = argparse.ArgumentParser()
            import_module(entry.module).add_arguments(parser)
            yield {"name": path + name, "examples": entry.examples, "help": parser.format_help()}
        yield from commands(entry.verbs or {}, f"{path}{name} ")


def scripts() -> Iterator[dict[str, Any]]:
    for name, entry in SCRIPTS.items():
        script = import_module(entry.module).SCRIPT
        yield {"name": name, "examples": [f"odradek {example}" for example in script.examples], "help": script.options.page}


def allow_only(ports: Collection[int]) -> None:
    def check(event: str, arguments: tuple[Any, ...]) -> None:
        if event == "socket.getaddrinfo":
            host, port = arguments[0], 0
        elif event in ("socket.connect", "socket.bind") and isinstance(arguments[1], tuple):
            host, port = arguments[1][:2]
        else:
            return
        name = host.decode() if isinstance(host, bytes) else host
        if name not in LOOPBACK_HOSTS or (port != 0 and port not in ports):
            print(f"{event} {name}:{port}", file=sys.stderr, flush=True)
            os._exit(_FOREIGN_ADDRESS_CODE)

    sys.addaudithook(check)


def run_in_child(line: Mapping[str, Any], job: Mapping[str, Any]) -> NoReturn:
    code = 1
    try:
        os.chdir(line["folder"])
        os.environ |= dict.fromkeys(("HOME", "XDG_CONFIG_HOME", "TMPDIR"), line["folder"])
        os.setsid()
        os.dup2(os.open(line["input"] or os.devnull, os.O_RDONLY), 0)
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        os.dup2(os.open("stderr.txt", os.O_WRONLY | os.O_CREAT), 2)
        allow_only(job["ports"])
        signal.alarm(job["limit_s"])
        code = run_command(line["words"])
    except SystemExit as stop:
        code = stop.code if isinstance(stop.code, int) else 1
    finally:
        os._exit(code)


def run(job: Mapping[str, Any]) -> list[tuple[str, str]]:
    """The outcome of each line, and the end of its stderr. A line with `runs_alone` starts when the earlier ones have ended."""
    lines = job["lines"]
    outcomes: dict[int, tuple[str, str]] = {}
    index_by_process: dict[int, int] = {}

    def wait_until_at_most(count: int) -> None:
        while len(index_by_process) > count:
            process_id, status = os.wait()
            index = index_by_process.pop(process_id)
            code = os.waitstatus_to_exitcode(status)
            outcome = {-signal.SIGALRM: STILL_RUNNING, _FOREIGN_ADDRESS_CODE: FOREIGN_ADDRESS}.get(code, str(code))
            outcomes[index] = outcome, Path(lines[index]["folder"], "stderr.txt").read_text(errors="replace")[-500:]

    for module in ("odradek.client.admin.admin", "odradek.client.blocking", "odradek.cli.common.cluster_command"):
        import_module(module)
    for index, line in enumerate(lines):
        wait_until_at_most(0 if line["runs_alone"] else job["concurrency"] - 1)
        if (process_id := os.fork()) == 0:
            run_in_child(line, job)
        index_by_process[process_id] = index
    wait_until_at_most(0)
    return [outcomes[index] for index in range(len(lines))]


if __name__ == "__main__":
    print(json.dumps([*commands(COMMANDS), *scripts()] if sys.argv[1] == "table" else run(json.load(sys.stdin))))
