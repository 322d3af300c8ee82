"""The file of `odradek context`: what people write is understood, what they wrote stays, and others cannot read it."""

from __future__ import annotations

import codecs
import random
from pathlib import Path

import pytest

from odradek.cli.context.store import Contexts, parse_contexts, read_contexts, write_contexts
from odradek.cli.problems import CommandFailed
from tests.sampling import random_seed

CLEAN = """\
current = production

[local]
bootstrap.servers = 127.0.0.1:9092

# Ask Anna before you use it.
[production]
bootstrap.servers = kafka-1:9092,kafka-2:9092
security.protocol = SASL_SSL
sasl.password = pass word#1
"""
PRODUCTION = {
    "bootstrap.servers": "kafka-1:9092,kafka-2:9092",
    "security.protocol": "SASL_SSL",
    "sasl.password": "pass word#1",
}


@pytest.mark.parametrize(
    "data",
    [
        CLEAN.encode(),
        codecs.BOM_UTF8 + CLEAN.encode(),
        CLEAN.replace("\n", "\r\n").encode(),
        CLEAN.replace("\n", "  \n\n \t\n").encode(),
        CLEAN.replace(" = ", ":").replace("[production]", "  [ Production ]").replace("security.protocol", "Security.Protocol").encode(),
        CLEAN.replace("current = production", 'Current = "PRODUCTION"').encode(),
    ],
    ids=["clean", "mark", "windows", "blanks", "colons and case", "quotes"],
)
def test_file_is_read_like_a_clean_one_when_an_editor_has_saved_it(data: bytes, tmp_path: Path) -> None:
    path = tmp_path / "contexts.properties"
    path.write_bytes(data)

    contexts = read_contexts(path)

    name = contexts.spelt("production")
    assert name is not None
    assert contexts.current == name
    assert contexts.settings(name) == PRODUCTION


def test_change_leaves_comments_and_other_contexts_as_they_were() -> None:
    changed = parse_contexts(CLEAN).with_context("test", {"bootstrap.servers": "test:9092"}).with_current("test")

    assert changed.text() == CLEAN.replace("current = production", "current = test") + "[test]\nbootstrap.servers = test:9092\n\n"
    assert parse_contexts(changed.text()).without("test").text() == CLEAN.replace("current = production\n", "")


def test_every_value_comes_back_as_it_was_saved() -> None:
    seed = random_seed()
    print(f"seed {seed}")
    rng = random.Random(seed)
    alphabet = " \\=:#![]\"'\t\n\ru0é漢😀ab"
    settings = {f"value.{number}": "".join(rng.choices(alphabet, k=rng.randrange(9))) for number in range(500)}

    contexts = parse_contexts(Contexts().with_context("all", settings).text())

    assert contexts.settings("all") == settings


def test_file_and_its_directory_are_for_this_user_alone(tmp_path: Path) -> None:
    path = tmp_path / "config" / "odradek" / "contexts.properties"
    write_contexts(path, parse_contexts(CLEAN))
    path.chmod(0o644)

    write_contexts(path, read_contexts(path))

    assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o600, 0o700)
    assert [one.name for one in path.parent.iterdir()] == [path.name]


def test_link_to_a_file_elsewhere_stays_one(tmp_path: Path) -> None:
    path, elsewhere = tmp_path / "contexts.properties", tmp_path / "dotfiles"
    elsewhere.write_text(CLEAN)
    path.symlink_to(elsewhere)

    write_contexts(path, read_contexts(path).with_current("local"))

    assert path.is_symlink()
    assert read_contexts(elsewhere).current == "local"


def test_file_that_says_nothing_readable_names_the_place(tmp_path: Path) -> None:
    path = tmp_path / "contexts.properties"
    path.write_text("[a]\nbootstrap.servers = \\u12\n")

    with pytest.raises(CommandFailed, match=r"\[a\], line 1: \\u12 is not an escape"):
        read_contexts(path)
