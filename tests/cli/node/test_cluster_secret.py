"""The one file that a joining node needs, and the hosts with which it cannot join."""

import stat

import pytest

from odradek.cli.node import machine_addresses, secured_node
from odradek.cli.node.exposure import loopback_name_notice
from odradek.cli.node.security_folder import change_user_password, complete_folder, import_secret, security_folder_of
from odradek.cli.problems import CommandFailed
from tests.support.shell_line import run_line


@pytest.fixture
def first(tmp_path):
    folder = security_folder_of(tmp_path / "first")
    complete_folder(folder, ["kafka-1"])
    return folder


def test_secret_gives_a_node_the_current_credentials_of_its_cluster(first, tmp_path):
    change_user_password(first, "changed = yes")
    second = security_folder_of(tmp_path / "second")

    import_secret(second, first.cluster_secret)

    assert complete_folder(second, ["kafka-2"]) == complete_folder(first, ["kafka-1"])
    differing = [path.name for path in second.directory.iterdir() if path.read_bytes() != (first.directory / path.name).read_bytes()]
    assert differing == ["node.pem"]
    assert stat.S_IMODE(second.authority.stat().st_mode) == 0o600


def test_folder_of_another_cluster_is_not_replaced(first, tmp_path):
    other = security_folder_of(tmp_path / "other")
    before = complete_folder(other, ["kafka-2"])

    with pytest.raises(CommandFailed, match="credentials of another cluster"):
        import_secret(other, first.cluster_secret)

    assert complete_folder(other, ["kafka-2"]) == before


def test_missing_wrong_or_truncated_secret_creates_nothing(first, tmp_path):
    second = security_folder_of(tmp_path / "second")
    (tmp_path / "truncated").write_bytes(first.cluster_secret.read_bytes()[:-100])

    for path in (tmp_path / "missing", first.properties, tmp_path / "truncated"):
        with pytest.raises(CommandFailed, match=r"cannot read|is not a cluster secret"):
            import_secret(second, path)

    assert not second.directory.exists()


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("up --data data --secret cluster.secret", "--secret applies only to --join"),
        ("up --data data --host 0.0.0.0 --join kafka-1:9092", "must be able to reach this one"),
        ("cluster status --config client.properties --context other", "use only one"),
    ],
)
def test_contradictory_options_are_rejected(line, error, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    ran = run_line(f"odradek {line}")

    assert ran.code == 2
    assert error in ran.err


def test_name_that_resolves_to_loopback_gets_a_warning(monkeypatch):
    monkeypatch.setattr(machine_addresses, "_resolved", {"kafka-1": ["127.0.1.1"], "kafka-2": ["10.0.0.2"]}.get)

    assert [host for host in (None, "localhost", "0.0.0.0", "kafka-1", "kafka-2") if loopback_name_notice(host)] == ["kafka-1"]


def test_certificate_of_a_wildcard_host_has_the_addresses_that_other_machines_use(monkeypatch):
    monkeypatch.setattr(machine_addresses, "_interface_addresses", lambda: ["127.0.1.1", "10.0.0.7", "fe80::1", "fd00::7", "10.0.0.7"])

    assert secured_node.reached_by("0.0.0.0")[-2:] == ["10.0.0.7", "fd00::7"]
