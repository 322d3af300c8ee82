"""Runs child processes as if on macOS or Windows. This is an imitation on Linux: it has neither kqueue nor their file systems."""

import os
import sys
from pathlib import Path

import pytest


def imitating(system):
    """The environment for `macos` or `windows`. It runs the source, because compiled code has its platform built in."""
    if sys.platform != "linux":
        pytest.skip("other systems can be imitated only on Linux")
    return os.environ | {"ODRADEK_IMITATE": system, "ODRADEK_PURE": "1", "PYTHONPATH": str(Path(__file__).with_name("imitated_system"))}
