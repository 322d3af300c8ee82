"""The process of one node that `cluster_run` supervises. It stops when the supervisor exits.

On Linux the forked child calls `run_planned_node` directly. Elsewhere it executes this module first, because macOS's system libraries
crash in a child that has only been forked. The proxy lookup of an OAuth or S3 request is enough for that.
"""

from __future__ import annotations

import json
import logging
import os
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, NoReturn, final

from odradek.base.errors import OdradekError
from odradek.base.process.child_process import on_parent_exit
from odradek.base.process.own_program import own_program
from odradek.broker.main import serve
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.ready_report import ReadyReport
from odradek.config.broker.precedence import log_directories
from odradek.config.settings import Settings
from odradek.supervisor.orphans import stop_as_orphan

log = logging.getLogger("odradek.cli")

EXIT_FAILED: Final = 1


@final
@dataclass(frozen=True, slots=True)
class NodePlan:
    """A node's settings, its metrics address, and a function that its process calls before every start. It must be picklable."""

    settings: Settings
    metrics: MetricsAddress | None
    prepare: Callable[[], None]
    # Runs in the node's process once it serves. Threads belong there, because the supervisor forks.
    on_ready: Callable[[ReadyReport], None] | None = None


def execute_planned_node(node_id: int, plan: NodePlan, report: int) -> NoReturn:
    """Replace this process with a new interpreter that runs the node."""
    import pickle
    import tempfile

    # The settings can hold secrets, so they travel in a private file that has no name.
    with tempfile.TemporaryFile() as file:
        pickle.dump((node_id, plan, report), file)
        file.seek(0)
        for descriptor in (file.fileno(), report):
            os.set_inheritable(descriptor, True)
        os.execv(sys.executable, own_program(__name__, str(file.fileno())))


def run_planned_node(node_id: int, plan: NodePlan, report: int) -> NoReturn:
    """Run the node and exit. It writes its addresses to the descriptor `report` when it is ready."""
    code = EXIT_FAILED
    try:
        plan.prepare()
        on_parent_exit(partial(stop_as_orphan, log_directories(plan.settings)[0]))
        code = serve(plan.settings, ready=lambda ready: _report(report, ready, plan), metrics=plan.metrics)
    except (OdradekError, OSError) as error:
        print(f"node {node_id}  error: {error}", file=sys.stderr)
    except BaseException:
        log.critical("node failed", exc_info=True, extra={"help": "this is a bug; restart the node, and report the traceback"})
    finally:
        logging.shutdown()
        sys.stderr.flush()
        os._exit(code)


def _report(descriptor: int, ready: ReadyReport, plan: NodePlan) -> None:
    with os.fdopen(descriptor, "w") as report:
        json.dump({"client_addresses": ready.client_addresses, "metrics_address": ready.metrics_address}, report)
    if plan.on_ready is not None:
        plan.on_ready(ready)


def main() -> NoReturn:
    import pickle

    with open(int(sys.argv[1]), "rb") as file:
        arguments = pickle.load(file)
    run_planned_node(*arguments)


if __name__ == "__main__":
    main()
