"""The process of a server such as the registry, which `supervisor.servers` spawns once the nodes are ready.

Its arguments are the kind of server, the descriptor on which it reports its addresses, the data directory, and its command's arguments.
The first line of standard input has the client's security settings. The process stops when its parent exits.
"""

from __future__ import annotations

import argparse
import json
import os
import socket
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import Final
from urllib.parse import urlsplit

from odradek.base.errors import OdradekError
from odradek.base.importing import without_collector
from odradek.base.process.child_process import on_parent_exit
from odradek.cli.common.chosen_cluster import choose_cluster, failure_of
from odradek.cli.node.run import start_logging
from odradek.cli.problems import CommandFailed, ExitCode, described
from odradek.supervisor.orphans import stop_as_orphan
from odradek.supervisor.server_kinds import BACKUP, KINDS
from odradek.supervisor.servers import STOP_S

# A server starts anyway after this time, and reports errors when it needs the missing one.
WAIT_S_MAX: Final = 60.0
RETRY_S: Final = 0.1


def main() -> int:
    """Run the server until it is stopped. Returns the exit code."""
    name, descriptor, data_directory, *words = sys.argv[1:]
    report_pipe = int(descriptor)
    os.set_inheritable(report_pipe, False)
    (kind,) = (kind for kind in (*KINDS, BACKUP) if kind.name == name)
    module, _, function = kind.runner.partition(":")
    with without_collector(is_for_good=True):
        serve = getattr(import_module(module), function)
    parser = argparse.ArgumentParser()
    import_module(kind.options_module).add_arguments(parser)
    options = parser.parse_args(words)
    choose_cluster(options)
    options.client_settings = json.loads(sys.stdin.readline() or "{}") or options.client_settings
    start_logging(options)

    def report(url: str, postgres_url: str | None = None) -> None:
        # The pipe is broken if the parent has exited, and then this process is about to stop.
        with suppress(BrokenPipeError):
            os.write(report_pipe, json.dumps([url, postgres_url]).encode())
        os.close(report_pipe)

    # The nodes stop too, so a server that still has something to write to them would wait for all its timeouts.
    on_parent_exit(partial(stop_as_orphan, data_directory, STOP_S))
    _wait_for([url for other in KINDS if (url := getattr(options, other.name, None))])
    try:
        return int(serve(options, report))
    except (CommandFailed, OdradekError, OSError) as error:
        failure = failure_of(error)
        print(described(f"the {kind.title} did not start: {failure.what}", failure.why, failure.help_line), file=sys.stderr)
    return ExitCode.REFUSED


def _wait_for(urls: Iterable[str]) -> None:
    """Wait until the servers that this one uses accept connections, so that its ready line means that all its features work."""
    deadline = time.monotonic() + WAIT_S_MAX
    for url in map(urlsplit, urls):
        while time.monotonic() < deadline:
            try:
                socket.create_connection((url.hostname, url.port or 0), timeout=1).close()
                break
            except OSError:
                time.sleep(RETRY_S)


if __name__ == "__main__":
    sys.exit(main())
