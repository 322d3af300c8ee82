"""The process of a schema registry or Connect worker, which `up_companions` spawns once the nodes are ready.

Its arguments are the kind of server, the two parts of the ready line that surround its address, and the arguments of the server's command.
The first line of standard input has the client's security settings. The process stops when standard input closes, which happens however the
parent exits.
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
    """Run the server until it is stopped. Returns the exit code."""
    kind, first, last, *words = sys.argv[1:]
    if kind == "connect":
        from odradek.cli.connect.run import add_arguments
        from odradek.cli.connect.serving import run_worker as serve
    else:
        from odradek.cli.registry.run import add_arguments
        from odradek.cli.registry.serving import run_registry as serve
    server = "Connect worker" if kind == "connect" else "registry"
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
    # A thread that blocks in sys.stdin would hold its lock during interpreter shutdown.
    os.read(0, 1)
    os.kill(os.getpid(), signal.SIGTERM)


if __name__ == "__main__":
    sys.exit(main())
