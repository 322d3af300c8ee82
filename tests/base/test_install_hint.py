"""A hint for a missing extra installs its libraries into this environment, and never Odradek by name."""

import re
import shlex
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from odradek.base.install_hint import command_for, install_command

PROJECT = Path(__file__).resolve().parents[2]
EXTRAS = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
REQUIREMENTS = ["lz4>=4.4", 'pyarrow>=17; extra == "tables"', 'obstore>=0.8; extra == "tiered"', 'pytest>=8; extra == "testing"']


def test_command_names_this_python_and_the_libraries_of_the_extra():
    words = shlex.split(install_command("tables"))

    assert words[:4] == [sys.executable, "-m", "pip", "install"]
    # The installed metadata has a library's bounds in another order.
    assert list(map(Requirement, words[4:])) == list(map(Requirement, EXTRAS["tables"]))


def test_command_uses_uv_where_there_is_no_pip():
    command = command_for(["tiered", "tables"], REQUIREMENTS, "/my env/bin/python", has_pip=False)

    assert command == "uv pip install --python '/my env/bin/python' 'pyarrow>=17' 'obstore>=0.8'"


def test_library_keeps_its_marker_and_odradek_is_never_named():
    requirements = [f'{name}; python_version < "3.15" and extra == "all"' for name in ("orjson", "odradek[rocksdb]")]

    assert shlex.split(command_for(["all"], requirements, "python", has_pip=True))[4:] == ['orjson; python_version < "3.15"']


def test_command_points_to_the_checkout_when_odradek_is_not_installed():
    assert command_for(["tables"], [], "python", has_pip=True) == "in the Odradek checkout, run python -m pip install '.[tables]'"


def test_extra_all_has_every_extra_that_installs_without_system_libraries():
    included = ",".join(re.search(r"\[(.*)\]", requirement)[1] for requirement in EXTRAS["all"])

    assert set(included.split(",")) == set(EXTRAS) - {"all", "build", "dev", "kerberos", "test"}


def test_command_replaces_included_extras_with_their_libraries():
    libraries = shlex.split(install_command("sql"))[4:]

    assert {"hypercorn", "msgspec", "fastavro", "starlette"} <= {re.match(r"[\w-]+", library)[0] for library in libraries}
    assert [library for library in libraries if "odradek" in library] == []


@pytest.mark.parametrize(("statement", "extra"), [("import odradek.streams", "streams"), ("from odradek.sql import connect", "sql-client")])
def test_import_without_its_extra_prints_the_command(statement, extra):
    program = f"import sys; sys.modules['msgspec'] = None; {statement}"

    error = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr.splitlines()[-1]

    assert error == f"ModuleNotFoundError: {statement.split()[1]} needs msgspec: {install_command(extra)}"
