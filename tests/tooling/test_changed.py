"""Which tests `make test CHANGED=` selects."""

import subprocess
from pathlib import PurePosixPath

import pytest

from tests.changed import COVERED_PATHS, PROJECT, Project, changed_files

TEXTS = {
    "tests/storage/test_log.py": "",
    "tests/storage/cleaner/test_plan.py": "",
    "tests/broker/logs/test_cleaning.py": "",
    "tests/broker/fetch/test_path.py": "from tests.support.nodes import start",
    "tests/cli/test_dump.py": "def test():\n    from odradek.storage.cleaner import (\n        grouping,\n        plan,\n    )",
    "tests/cli/test_help.py": "",
    "tests/sql/conftest.py": "from tests.support import ports",
    "tests/sql/test_select.py": "",
    "tests/system/test_kill.py": 'run(HERE / "word_count.py"); java("Producer")',
    "tests/system/word_count.py": "",
    "tests/system/test_other.py": "",
    "tests/support/nodes.py": "import odradek.storage.cleaner.plan\nfrom tests.support.ports import free_port",
    "tests/support/ports.py": "",
}
IMPORTS = {
    "odradek": set(),
    "odradek.storage": set(),
    "odradek.storage.cleaner": set(),
    "odradek.storage.cleaner.plan": set(),
    "odradek.storage.cleaner.grouping": set(),
    "odradek.broker.logs": set(),
    "odradek.broker.logs.runner": {"odradek.storage.cleaner.grouping"},
    "odradek.broker.fetch": set(),
    "odradek.broker.fetch.path": {"odradek.broker.logs.runner"},
}


def selection(*changed):
    texts = {PurePosixPath(path): text for path, text in TEXTS.items()}
    project = Project(texts, IMPORTS, {"tests/system": ["src/odradek/storage", "deploy"]})
    return {str(target): reasons for target, reasons in project.selection(map(PurePosixPath, changed)).items()}


def test_source_file_selects_its_package_its_importers_and_the_tests_that_cover_it():
    assert selection("src/odradek/storage/cleaner/plan.py") == {
        "tests/broker/logs": ["its package imports odradek.storage.cleaner"],
        "tests/cli/test_dump.py": ["it uses src/odradek/storage/cleaner/plan.py"],
        "tests/storage/cleaner": ["odradek.storage.cleaner has changed"],
        "tests/system": ["it covers src/odradek/storage"],
    }


def test_helper_selects_the_tests_that_use_it_through_other_helpers():
    assert selection("tests/support/ports.py") == {
        "tests/broker/fetch/test_path.py": ["it uses tests/support/ports.py"],
        "tests/sql": ["its conftest.py: it uses tests/support/ports.py"],
    }


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        (["tests/cli/test_help.py"], ["tests/cli/test_help.py"]),
        (["tests/cli/test_deleted.py"], []),
        (["tests/sql/samples/orders.json"], ["tests/sql"]),
        (["tests/sql/conftest.py", "tests/sql/test_select.py"], ["tests/sql"]),
        (["src/odradek/broker/fetch/templates/page.html"], ["tests/broker/fetch"]),
        (["src/odradek/broker/fetch/deleted/__init__.py"], ["tests/broker/fetch"]),
        (["src/odradek/broker/logs/healing/gaps.py"], ["tests/broker/fetch", "tests/broker/logs"]),
        (["tests/system/word_count.py"], ["tests/system/test_kill.py"]),
        (["tests/support/java/Producer.java"], ["tests/system/test_kill.py"]),
        (["tests/cli/found_by_a_pattern.py"], ["tests/cli"]),
        (["deploy/chart.yaml"], ["tests/system"]),
        (["deployment.txt"], []),
    ],
)
def test_other_kinds_of_change(changed, expected):
    assert list(selection(*changed)) == expected


def test_changes_are_those_of_this_branch_and_of_the_work_tree(tmp_path):
    def git(*words):
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
        subprocess.run(["git", *identity, *words], cwd=tmp_path, check=True, capture_output=True)

    def commit(name):
        (tmp_path / name).write_text(name)
        git("add", name)
        git("commit", "--message", name)

    git("init", "--initial-branch=main")
    commit("edited")
    commit("moved")
    git("branch", "feature")
    commit("only on main")
    git("switch", "feature")
    commit("committed")
    git("mv", "moved", "renamed")
    (tmp_path / "edited").write_text("again")
    (tmp_path / "néw").touch()

    assert list(map(str, changed_files("main", tmp_path))) == ["committed", "edited", "moved", "néw", "renamed"]


def test_every_listed_folder_has_tests():
    assert [path for path in COVERED_PATHS if (PROJECT / path).is_dir() and not any((PROJECT / path).rglob("test_*.py"))] == []


def test_every_listed_path_exists():
    listed = {*COVERED_PATHS, *(path for paths in COVERED_PATHS.values() for path in paths)}

    assert [path for path in listed if not (PROJECT / path).exists()] == []


def test_every_folder_without_a_package_of_its_name_is_listed():
    folders = [path for pattern in ("*/", "system/*/", "sql/*/", "connect/*/") for path in (PROJECT / "tests").glob(pattern)]
    names = {folder.relative_to(PROJECT / "tests").as_posix() for folder in folders if any(folder.rglob("test_*.py"))} - {"system"}

    assert [name for name in names if not (PROJECT / "src/odradek" / name).is_dir() and f"tests/{name}" not in COVERED_PATHS] == []
