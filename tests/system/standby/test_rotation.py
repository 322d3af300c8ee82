"""`odradek cluster secret` on a primary and its standby."""

import json
import shutil

import pytest

from odradek.cli.node.security_folder import current_secret, security_folder_of
from tests.support.polling import eventually, wait_until
from tests.support.regions import Region, files_containing
from tests.support.shell_line import output_of, run_line

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(autouse=True)
def contexts(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)


def save_context(region):
    output_of("context", "add", region.name, "--replace", "-b", region.bootstrap, "--config", f"{region.name}.security/client.properties")


def step(region, words):
    address = "" if words.startswith(("create", "add")) else f"-b {region.bootstrap}"
    return run_line(f"odradek cluster secret {words} --data {region.name} {address}")


def succeed(region, *steps):
    for words in steps:
        ran = step(region, words)
        assert ran.code == 0, (words, ran)


def wait_for_rejection(region, verb, reason):
    def rejection():
        ran = step(region, f"{verb} --timeout 3")
        assert ran.code != 0, ran
        return ran.err

    wait_until(rejection, reason, accept=lambda error: reason in error)


def restart(region, *words):
    region.process.stop()
    region.start(*words)


def assert_copies(east, west, value):
    assert run_line("odradek produce orders --context east", f"{value}\n".encode()).code == 0
    west.run("standby", "status", "--wait", "--timeout", 90)
    assert west.run("consume", "orders", "-e").split()[-1] == value


def test_primary_retires_a_shared_secret_only_after_its_standby(tmp_path):
    with Region(tmp_path, "east") as east, Region(tmp_path, "west") as west:
        east.start("--secure")
        save_context(east)
        west.start("--standby-of", "east", "--secret", "east.security/cluster.secret")
        save_context(west)
        assert_copies(east, west, "before")
        old = current_secret(security_folder_of(east.data))

        succeed(east, "create")
        wait_for_rejection(east, "use", "of standby")
        succeed(west, "add east.security/next.secret")
        shutil.copy("west.security/client.properties", "retired.properties")
        succeed(west, "use")
        restart(west, "--standby-of", "east")
        wait_for_rejection(west, "retire", "broker 1 of the primary does not use")
        succeed(east, "use")
        restart(east)
        wait_for_rejection(east, "retire", "still accepts")
        succeed(west, "retire")
        succeed(east, "retire")

        def next_steps():
            return [(row["next_step"], bool(row["standby"])) for row in map(json.loads, step(east, "status -o json").out.splitlines())]

        eventually(next_steps, [(None, False), (None, True)])
        output_of("context", "add", "retired", "-b", west.bootstrap, "--config", "retired.properties")
        assert "Invalid username or password" in run_line("odradek consume orders -e --context retired").err
        # The standby's machine has a context with the retired password.
        output_of("context", "add", "stale", "-b", f"localhost:{east.port}", "--config", "retired.properties")
        restart(west, "--standby-of", "stale")
        save_context(east)
        save_context(west)
        assert_copies(east, west, "after")
        for secret in (old, current_secret(security_folder_of(east.data))):
            assert [files_containing(west.data, password) for password in secret.password_by_user.values()] == [[], []]


@pytest.mark.slow
def test_standby_that_missed_a_rotation_cannot_rejoin_with_the_new_password(tmp_path):
    with Region(tmp_path, "east") as east, Region(tmp_path, "west") as west:
        east.start("--secure")
        save_context(east)
        west.start("--standby-of", "east", "--secret", "east.security/cluster.secret")
        save_context(west)
        assert_copies(east, west, "before")
        succeed(east, "create", "use --force", "retire --force")
        restart(east)
        save_context(east)

        assert "The primary has retired secret" in run_line("odradek standby rejoin east --context west --yes").err

        succeed(west, "add east.security/cluster.secret", "use --force", "retire --force")
        restart(west)
        save_context(west)
        assert_copies(east, west, "after")


@pytest.mark.slow
def test_standby_with_a_separate_secret_keeps_following_when_it_rotates(tmp_path):
    with Region(tmp_path, "east") as east, Region(tmp_path, "west") as west:
        east.start("--secure")
        save_context(east)
        west.start("--standby-of", "east", "--secure")
        succeed(west, "create", "use")
        restart(west)
        succeed(west, "retire")
        restart(west)
        save_context(west)

        assert_copies(east, west, "after")
        assert files_containing(west.data, current_secret(security_folder_of(east.data)).admin_password) == []
        succeed(east, "create")
        assert "has a separate secret" in step(east, "use").err
