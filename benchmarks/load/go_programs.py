"""Builds the load programs that are written in Go. Each is a folder of this package."""

from __future__ import annotations

import subprocess
from functools import cache
from pathlib import Path

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.load.generator import BUILD_DIRECTORY, SOURCES


@cache
def go_program(name: str) -> Path:
    """Raises NotMeasurable if the program does not compile."""
    program = BUILD_DIRECTORY / f"load-{name}"
    command = ["go", "build", "-buildvcs=false", "-o", str(program), "."]
    done = subprocess.run(command, cwd=SOURCES / name, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise NotMeasurable(f"the load program does not compile: {done.stderr[-2000:]}")
    return program
