"""The names that users import: the lazy exports of the packages, and the errors."""

import importlib
import subprocess
import sys
from typing import get_origin

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client import errors

PACKAGES = ["odradek.client", "odradek.client.blocking", "odradek.serde", "odradek.connect"]


@pytest.mark.parametrize("package", PACKAGES)
def test_every_export_resolves(package):
    module = importlib.import_module(package)
    found = {name: getattr(module, name) for name in module.__all__}
    assert [name for name, value in found.items() if value.__name__ != name and get_origin(value) is None] == []


def test_dir_and_help_show_exports_that_were_not_used_yet():
    program = """
import importlib, pydoc, sys
for package in map(importlib.import_module, sys.argv[1:]):
    assert set(package.__all__) <= set(dir(package)), package
print(pydoc.plain(pydoc.render_doc("odradek.client.blocking")))
"""
    command = [sys.executable, "-c", program, *PACKAGES, "odradek.sql", "odradek.testing"]
    assert "create_topics(self, topics: " in subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def test_importing_the_packages_loads_no_implementation():
    program = f"import sys, {', '.join(PACKAGES)}; print(*(name for name in sys.modules if name.startswith('odradek.')))"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert {name for name in loaded if not name.startswith("odradek.base")} == set(PACKAGES)


def test_errors_report_whether_a_retry_can_help():
    timeout = errors.OperationTimedOut("late")
    assert isinstance(timeout, TimeoutError)
    assert (str(timeout), timeout.retriable) == ("late", True)
    assert errors.BrokerError(ErrorCode.NOT_ENOUGH_REPLICAS).retriable
    assert not errors.BrokerError(ErrorCode.TOPIC_AUTHORIZATION_FAILED).retriable
    assert not errors.Fenced("replaced").retriable
