"""A server of `odradek up --registry --connect`, in a process of its own that `up_companions` begins once the nodes serve.

Its arguments are its kind, the two parts of the line that says so, between which its address comes, and then those of its own command. It
stops when its standard input ends, and with it the process that began it, however that ends. The first line there is how a client gets in.
"""

from __future__ import annotations

import argparse
import json
import logging
import os
import signal
import sys
import threading

from odradek.base.errors import OdradekError
from odradek.cli.common.chosen_cluster import choose_cluster, failure_of
from odradek.cli.node.run import print_line, start_logging
from odradek.cli.problems import CommandFailed, ExitCode, described

log = logging.getLogger("odradek.cli")


def main() -> int:
    """Serve until told to stop; returns the exit code."""
    kind, first, last, *words = sys.argv[1:]
    if kind == "connect":
        from odradek.cli.connect.run import add_arguments
        from odradek.cli.connect.serving import run_worker as serve
    else:
        from odradek.cli.registry.run import add_arguments
        from odradek.cli.registry.serving import run_registry as serve
    server = "worker of Connect" if kind == "connect" else "registry"
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    options = parser.parse_args(words)
    choose_cluster(options)
    options.client_settings = json.loads(sys.stdin.readline() or "{}") or options.client_settings
    start_logging(options)

    def say_serving(url: str) -> None:
        if first:
            print_line(f"{first} {url}{last}")
        else:
            log.warning(f"{'data is moved' if kind == 'connect' else 'schemas are served'} at {url} again")

    threading.Thread(target=_end_with_input, name="odradek-lifeline", daemon=True).start()
    try:
        return serve(options, say_serving)
    except (CommandFailed, OdradekError, OSError) as error:
        failure = failure_of(error)
        print(described(f"the {server} did not start: {failure.what}", failure.why, failure.help_line), file=sys.stderr)
    return ExitCode.REFUSED


def _end_with_input() -> None:
    # Not through sys.stdin, whose lock a thread that waits would keep at the end of the program.
    os.read(0, 1)
    os.kill(os.getpid(), signal.SIGTERM)


if __name__ == "__main__":
    sys.exit(main())
