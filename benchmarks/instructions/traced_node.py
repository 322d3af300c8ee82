"""Runs the `odradek` command, and counts the bytecodes of each interpreted function, which callgrind cannot tell apart.

Usage: python traced_node.py DIRECTORY ARGUMENTS... It appends one JSON line to `DIRECTORY/bytecodes.PID` for each second of the clock.
"""

from __future__ import annotations

import json
import os
import runpy
import sys
import threading
import time
from collections import Counter
from pathlib import Path
from types import CodeType, FrameType
from typing import Any


class Tracer:
    def __init__(self, file: Path) -> None:
        self._file = file
        self._first_second = self._second = int(time.monotonic())
        self._bytecodes: Counter[CodeType] = Counter()

    def on_call(self, frame: FrameType, event: str, argument: object) -> Any:
        second = int(time.monotonic())
        if second != self._second:
            self._write()
            self._second = second
        # The imports of the start would take a minute to trace. The clock does not advance during them.
        if second == self._first_second:
            return None
        frame.f_trace_opcodes = True
        frame.f_trace_lines = False
        return self._on_event

    def _on_event(self, frame: FrameType, event: str, argument: object) -> Any:
        self._bytecodes[frame.f_code] += 1
        return self._on_event

    def _write(self) -> None:
        counted, self._bytecodes = self._bytecodes, Counter()
        names = [(f"{code.co_filename}:{code.co_firstlineno} {code.co_qualname}", count) for code, count in list(counted.items())]
        with self._file.open("a") as output:
            print(json.dumps([self._second, names]), file=output)


if __name__ == "__main__":
    tracer = Tracer(Path(sys.argv.pop(1)) / f"bytecodes.{os.getpid()}")
    threading.settrace(tracer.on_call)
    sys.settrace(tracer.on_call)
    runpy.run_module("odradek", run_name="__main__")
