"""An error is never taken for a missing file."""

import re
from pathlib import Path

import pytest

import odradek
from odradek.base.path_checks import is_directory, is_regular_file, path_exists

CHECKS = (path_exists, is_regular_file, is_directory)


def test_checks_distinguish_files_directories_and_missing_paths(tmp_path):
    (tmp_path / "file").touch()
    (tmp_path / "broken link").symlink_to("missing")
    names = ("file", ".", "missing", "file/below", "broken link", "nul\0")

    answers = [[check(tmp_path / name) for check in CHECKS] for name in names]

    assert answers == [[True, True, False], [True, False, True], *[[False, False, False]] * 4]


@pytest.mark.parametrize("check", CHECKS)
def test_check_raises_an_error_that_pathlib_hides(check, tmp_path):
    (tmp_path / "loop").symlink_to("loop")

    with pytest.raises(OSError, match="loop"):
        check(tmp_path / "loop")


def test_source_does_not_use_the_methods_that_hide_errors():
    package = Path(odradek.__file__).parent
    method = re.compile(r"\.(exists|is_file|is_dir)\(\)")

    users = {path.relative_to(package).as_posix() for path in package.rglob("*.py") if method.search(path.read_text(encoding="utf-8"))}

    # The first two only describe the installation. The others call methods of our `Destination`, SQLAlchemy, `os.DirEntry` and PyIceberg.
    assert users == {
        "base/interpreted.py",
        "base/release.py",
        "cli/topic/export_run.py",
        "connect/connectors/jdbc/new_rows.py",
        "storage/files/filesystem.py",
        "tables/table_location.py",
    }
