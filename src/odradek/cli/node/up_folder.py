"""`odradek up --apply`: validates a folder before the start, and applies it in a child process once the servers are ready."""

from __future__ import annotations

import argparse
import json
import subprocess
from collections.abc import Mapping

from odradek.base.process.child_process import ChildProcess
from odradek.base.process.own_program import own_program
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.problems import CommandFailed, ExitCode


def prepare_folder(options: argparse.Namespace) -> None:
    """Enable the servers that the folder needs. Raises CommandFailed if it is invalid."""
    from odradek.apply.folder import read_folder

    if options.apply is None:
        raise CommandFailed("--var and --var-file apply only to --apply", code=ExitCode.WRONG_USAGE)
    folder = read_folder(options.apply, parse_assignments(options.var, option="--var"), options.var_file)
    for service in folder.services_to_start:
        setattr(options, service, True)


class FolderRun:
    def __init__(self, options: argparse.Namespace, urls: Mapping[str, str], login: Mapping[str, str]) -> None:
        self._request = {
            "folder": str(options.apply),
            "variables": parse_assignments(options.var, option="--var"),
            "variable_files": [str(file) for file in options.var_file],
            "urls": urls,
            "login": login,
        }
        self._process: ChildProcess | None = None

    def start(self, bootstrap: str) -> None:
        self._process = ChildProcess.execute(own_program("odradek.apply.startup"), stdin=subprocess.PIPE, has_own_group=True)
        self._process.write(json.dumps({**self._request, "bootstrap": bootstrap}).encode() + b"\n")

    @property
    def has_failed(self) -> bool:
        return self._process is not None and bool(self._process.poll())

    def stop(self) -> None:
        if self._process is not None:
            self._process.finish()
        self._process = None
