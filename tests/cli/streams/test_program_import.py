"""The commands load a program from a file, a package or a module, and show where an import failed."""

import pickle
import sys
from pathlib import Path

import pytest

from odradek.cli.main import main

APP = "from odradek.streams import Streams\napp = Streams('a')\napp.stream(TOPIC).to('out')\n"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    before = set(sys.modules)
    yield
    for name in set(sys.modules) - before:
        if name.partition(".")[0] in ("bakery", "bakery_names"):
            del sys.modules[name]


def write(files):
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


@pytest.mark.parametrize("has_init", [True, False])
@pytest.mark.parametrize("module", ["bakery.bakery_names", "..bakery_names"])
@pytest.mark.parametrize("program", ["bakery/jobs/bills.py", "bakery/jobs/bills.py:app", "bakery.jobs.bills", "bakery.jobs.bills:app"])
def test_a_program_imports_from_its_package(program, module, has_init, capsys):
    write({"bakery/bakery_names.py": "TOPIC = 'loaves'", "bakery/jobs/bills.py": f"from {module} import TOPIC\n{APP}"})
    if has_init:
        write({"bakery/__init__.py": "", "bakery/jobs/__init__.py": ""})
    assert main(["streams", "describe", program]) == 0
    assert "loaves" in capsys.readouterr().out


def test_a_file_in_a_package_finds_its_neighbors_and_is_run_once(capsys):
    program = f"print('loading')\nfrom bakery_names import TOPIC\n{APP}"
    write({"src/bakery/__init__.py": "from .bills import app", "src/bakery/bakery_names.py": "TOPIC = 'x'", "src/bakery/bills.py": program})
    assert main(["streams", "describe", "src/bakery/bills.py"]) == 0
    assert capsys.readouterr().out.count("loading") == 1


@pytest.mark.parametrize("command", ["streams", "worker"])
@pytest.mark.parametrize("program", ["bakery/bills.py", "bakery.bills", "bakery.bills:app"])
@pytest.mark.parametrize("line", ["import no_such_library", "TOPIC = (", "__import__('json').loads('{')"])
def test_a_failed_import_shows_the_lines_of_the_application(command, program, line, capsys):
    write({"bakery/__init__.py": "", "bakery/bills.py": "from . import bakery_names", "bakery/bakery_names.py": f"x = 1\n{line}"})
    assert main([command, "run", program]) == 1
    lines = capsys.readouterr().err.splitlines()
    assert lines[1].endswith("bakery/bills.py:1: from . import bakery_names")
    assert lines[2:] == [f"        bakery/bakery_names.py:2: {line}"]


def test_a_missing_module_is_explained(capsys):
    assert main(["worker", "run", "bakery.bills"]) == 1
    assert "run the command in the directory" in capsys.readouterr().err


@pytest.mark.parametrize("neighbor", ["bakery", "bakery_names"])
def test_a_script_in_a_package_prefers_its_neighbors_and_does_not_run_the_package(neighbor, monkeypatch, capsys):
    write({"installed/bakery_names.py": "", "bakery/__init__.py": "import no_such_library", f"bakery/{neighbor}.py": "TOPIC = 'loaves'"})
    write({"bakery/bills.py": f"from {neighbor} import TOPIC\nprint(__name__)\n{APP}"})
    monkeypatch.syspath_prepend("installed")
    assert main(["streams", "describe", "bakery/bills.py"]) == 0
    output = capsys.readouterr().out
    assert output.startswith("__streams_application__")
    assert "loaves" in output


def test_a_file_in_a_package_finds_the_classes_that_it_pickled_as_a_script():
    program = "from bakery import TOPIC\nclass Total: ...\n" + APP
    write({"bakery/__init__.py": "TOPIC = 'loaves'", "bakery/bills.py": program})
    assert main(["streams", "describe", "bakery/bills.py"]) == 0
    assert pickle.loads(b"c__streams_application__\nTotal\n.") is sys.modules["bakery.bills"].Total
