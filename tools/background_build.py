"""Runs the build of `make run` while the node serves, and reports its outcome.

    python tools/background_build.py NODE_PROCESS_ID COMMAND...

The node's process must be the parent. The build has a low priority and stops with the node.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

LOG: Final = Path("build/compile.log")
NOTE: Final = Path("src/odradek/compilation.txt")
NICENESS: Final = 15
POLL_S: Final = 0.2


def main(node_process_id: int, command: Sequence[str]) -> None:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, lambda *_: sys.exit())
    os.nice(NICENESS)
    LOG.parent.mkdir(exist_ok=True)
    print(f"This start runs interpreted. Compiling in the background takes a few minutes ({LOG}).", flush=True)
    with LOG.open("w") as log:
        build = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0)
    try:
        while os.getppid() == node_process_id:
            with suppress(subprocess.TimeoutExpired):
                print(outcome(build.wait(POLL_S)), flush=True)
                return
    finally:
        if build.poll() is None:
            os.killpg(build.pid, signal.SIGTERM)


def outcome(exit_code: int) -> str:
    note = NOTE.read_text(encoding="utf-8").strip() if exit_code == 0 else "interpreted, because the build failed"
    if note.startswith("compiled"):
        return "Compiling has finished: the next start will be compiled."
    return f"Odradek stays {note}. Everything works, only slower; see {LOG} and docs/install.md."


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
