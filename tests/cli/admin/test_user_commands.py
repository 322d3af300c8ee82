"""`odradek user ...`: passwords come from a terminal, a file or standard input, and nothing prints them."""

from __future__ import annotations

import io
from collections.abc import Iterator
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from tests.cli.conftest import Shell

SECRET = "Grüße aus Ütö"


class Terminal(io.StringIO):
    """Standard input with somebody at it."""

    def isatty(self) -> bool:
        return True


@pytest.fixture(autouse=True)
def no_users(shell: Shell) -> Iterator[None]:
    yield
    for name in {str(row["user"]) for row in shell("user", "list", "-o", "json").rows}:
        assert shell("user", "delete", name, "--yes").code == ExitCode.DONE


def typed(monkeypatch: pytest.MonkeyPatch, *passwords: str, then: str = "") -> None:
    """What the user types: passwords where one is asked for, and an answer to a question."""
    given = iter(passwords)
    monkeypatch.setattr("getpass.getpass", lambda prompt: next(given))
    monkeypatch.setattr("sys.stdin", Terminal(then))


def test_user_is_created_changed_listed_and_deleted(shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    secret = tmp_path / "secret"
    secret.write_text(f"{SECRET}\r\n", encoding="utf-8-sig")
    both = [{"user": "alice", "mechanism": f"SCRAM-SHA-{size}", "iterations": 4096} for size in (256, 512)]

    created = shell("user", "create", "alice", "--password-file", str(secret), "-o", "json")
    assert (created.rows, created.err) == ([one | {"result": "created"} for one in both], "")
    assert shell("user", "list", "-o", "json").rows == both

    typed(monkeypatch, SECRET, SECRET, then="y\n")
    changed = shell("user", "password", "alice", "-o", "json")
    assert changed.rows == [one | {"result": "changed"} for one in both]
    assert SECRET not in changed.out + changed.err

    one_left = shell("user", "delete", "alice", "--mechanism", "SCRAM-SHA-256", "--yes", "-o", "json")
    assert one_left.rows == [both[0] | {"result": "deleted"}]
    assert shell("user", "list", "alice").table == [["user", "mechanism", "iterations"], ["alice", "SCRAM-SHA-512", "4096"]]

    # A password for one login alone stays one.
    assert len(shell("user", "password", "alice", "--dry-run").table) == 2


@pytest.mark.parametrize(
    ("data", "complaint"),
    [
        (b"", "is empty"),
        (b"one\ntwo\n", "has 2 lines; a password must be a single line"),
        (b"a\0b", "line 1 is not UTF-8 text"),
        (b"x" * 5000, "is larger than 4096 bytes"),
    ],
)
def test_file_is_refused_when_it_has_no_password(shell: Shell, tmp_path: Path, data: bytes, complaint: str) -> None:
    file = tmp_path / "secret"
    file.write_bytes(data)

    result = shell("user", "create", "ben", "--password-file", str(file))

    assert (result.code, result.out) == (ExitCode.REFUSED, "")
    assert complaint in result.err
    assert shell("user", "list", "-o", "json").rows == []


def test_nothing_is_changed_when_the_user_types_two_passwords(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    typed(monkeypatch, "one", "other")

    result = shell("user", "create", "ben")

    assert (result.code, result.err) == (ExitCode.REFUSED, "error: the passwords do not match; nothing was changed\n")
    assert shell("user", "list", "-o", "json").rows == []


def test_command_says_which_other_one_helps_when_there_is_a_user_or_none(shell: Shell, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("x")
    source = ("--password-file", str(tmp_path / "secret"))
    assert shell("user", "create", "ben", *source).code == ExitCode.DONE

    again = shell("user", "create", "ben", *source)
    missing = shell("user", "password", "carl", *source, "--yes")

    assert (again.code, missing.code) == (ExitCode.REFUSED, ExitCode.REFUSED)
    assert again.err == "error: user ben already exists\n  help: `odradek user password ben` changes the password\n"
    assert missing.err == "error: user carl has no SCRAM credentials\n  help: `odradek user create carl` creates the user\n"


def test_password_is_not_taken_from_the_command_line(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["user", "create", "ben", "--password", "secret", "-b", "127.0.0.1:1"]) == ExitCode.WRONG_USAGE
    assert main(["user", "create", "ben", "secret", "-b", "127.0.0.1:1"]) == ExitCode.WRONG_USAGE
    capsys.readouterr()
