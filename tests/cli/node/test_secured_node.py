"""`odradek up --secure`, and who is warned without it."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import ssl
import stat
import subprocess
import sys
import time
from pathlib import Path

import httpx
import pytest
from cryptography import x509
from joserfc import jwt
from joserfc.jwk import ECKey

from odradek.cli.main import main
from odradek.cli.node.exposure import exposure_notice
from odradek.cli.node.secured_node import is_secured, reached_by
from odradek.cli.node.security_folder import SecurityFolder, complete_folder, read_user_password, security_folder_of
from odradek.cli.problems import CommandFailed
from odradek.config.broker.security_settings import STANDARD_AUTHORIZER
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.web.login import UserFile
from tests.console.harness import started
from tests.support.polling import TIMEOUT_S
from tests.support.shell_line import run_line

PROJECT = Path(__file__).resolve().parents[3]


def test_node_wants_the_login_that_it_has_made_and_prints_how_clients_connect(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    command = [sys.executable, "-m", "odradek.cli.main", "up", "--secure", "--data", str(tmp_path / "data"), "--port", "0"]
    environment = os.environ | {"PYTHONPATH": str(PROJECT / "src")}
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment) as node:
        try:
            assert node.stdout is not None
            serving, connecting = node.stdout.readline(), node.stdout.readline()
            address = re.findall(r"127\.0\.0\.1:\d+", serving)[0]
            file = tmp_path / "data.security" / "client.properties"
            assert f"-b {address} --config {file}" in connecting
            assert stat.S_IMODE(file.stat().st_mode) == 0o600

            topics = ["kafka-topics", "--bootstrap-server", address]
            assert main([*topics, "--command-config", str(file), "--create", "--topic", "orders"]) == 0
            assert main([*topics, "--command-config", str(file), "--list"]) == 0
            assert capsys.readouterr().out.splitlines()[-1] == "orders"
            assert [path for path in (tmp_path / "data").rglob("*.log") if (path.stat().st_mode | path.parent.stat().st_mode) & 0o077] == []
        finally:
            node.terminate()


def test_registry_and_worker_beside_a_secured_node_log_in_there_and_want_its_user(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "odradek.cli.main", "up", "--secure", "--data", str(tmp_path / "data"), "--port", "0"]
    environment = os.environ | {"PYTHONPATH": str(PROJECT / "src")}
    companions = ["--registry-port", "0", "--connect-port", "0"]
    with subprocess.Popen([*command, *companions], stdout=subprocess.PIPE, text=True, env=environment) as node:
        try:
            assert node.stdout is not None
            # The two of the node and its registry, and that of the worker, in the order in which they serve.
            printed = "".join(node.stdout.readline() for _ in range(3))
            files = SecurityFolder(tmp_path / "data.security")
            assert f"--config {files.properties}" in printed
            registry, worker = (re.findall(rf"{before} (\S+)", printed)[0] for before in ("schemas:", "moves data at"))
            password = re.findall(r'password="(.+)";', files.properties.read_text())[0]
            with httpx.Client(verify=ssl.create_default_context(cafile=files.certificate), timeout=60) as client:
                for user, status in (("stranger", 401), ("admin", 200)):
                    login = (user, password)
                    written = client.post(f"{registry}/subjects/orders-value/versions", json={"schema": '"string"'}, auth=login)
                    assert (written.status_code, client.get(f"{worker}/connectors", auth=login).status_code) == (status, status)
        finally:
            node.terminate()


@pytest.mark.parametrize(
    ("host", "given", "is_warned"),
    [
        ("localhost", {}, False),
        ("127.0.0.1", {}, False),
        ("[::1]", {}, False),
        ("0.0.0.0", {}, True),
        ("", {}, True),
        ("10.0.0.7", {}, True),
        ("0.0.0.0", {"listener.security.protocol.map": "PLAINTEXT:SASL_SSL"}, False),
        ("0.0.0.0", {"listener.security.protocol.map": "PLAINTEXT:SSL"}, True),
        ("0.0.0.0", {"listener.security.protocol.map": "PLAINTEXT:SSL", "ssl.client.auth": "required"}, False),
    ],
)
def test_operator_is_warned_when_others_reach_a_node_without_a_login(host: str, given: dict[str, str], is_warned: bool) -> None:
    notice = exposure_notice(Settings.of(BROKER_SETTINGS, {"listeners": f"PLAINTEXT://{host}:9092", **given}))

    assert (notice is not None) == is_warned
    if notice is not None:
        assert f"port 9092 of {host or 'this machine'}" in notice


def test_node_goes_on_with_logins_while_their_folder_is_there(tmp_path: Path) -> None:
    open_node = {"listeners": "PLAINTEXT://localhost:9092"}
    data = tmp_path / "data"
    assert not is_secured(open_node, data, is_asked=False)

    folder = security_folder_of(data)
    made = complete_folder(folder, ["localhost"])
    files = {path.name: path.read_bytes() for path in folder.directory.iterdir()}

    assert is_secured(open_node, data, is_asked=False)
    own = {"listeners": "SASL_SSL://localhost:9092", "authorizer.class.name": STANDARD_AUTHORIZER}
    assert not is_secured(own, data, is_asked=False)
    assert is_secured(own | {"authorizer.class.name": ""}, data, is_asked=False)
    assert is_secured(own | {"listeners": "SASL_SSL://localhost:9092,PLAINTEXT://localhost:9093"}, data, is_asked=False)
    assert complete_folder(folder, ["localhost"]) == made
    assert {path.name: path.read_bytes() for path in folder.directory.iterdir()} == files
    assert {name for name in files if stat.S_IMODE((folder.directory / name).stat().st_mode) != 0o600} == {"certificate.pem"}


def test_copied_folder_gets_a_certificate_for_the_machine_that_it_is_on_now(tmp_path: Path) -> None:
    first, second = (security_folder_of(tmp_path / name) for name in ("kafka-1", "kafka-2"))
    made = complete_folder(first, reached_by("kafka-1"))
    shutil.copytree(first.directory, second.directory)

    assert complete_folder(second, reached_by("[::1]", "SASL_SSL://kafka-2:9092,OTHER://[fe80::1]:9093")) == made
    assert second.certificate.read_bytes() == first.certificate.read_bytes()
    certificate = x509.load_pem_x509_certificate(second.node.read_bytes())
    certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(first.certificate.read_bytes()))
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [str(name.value) for name in names] == ["localhost", "127.0.0.1", "::1", "kafka-2", "fe80::1"]


def test_damaged_folder_is_refused_with_what_to_do(tmp_path: Path) -> None:
    folder = security_folder_of(tmp_path / "data")
    complete_folder(folder, ["localhost"])
    folder.authority.write_text("half a file")

    with pytest.raises(CommandFailed, match="cannot be used") as refused:
        complete_folder(folder, ["localhost"])

    assert refused.value.help_line is not None
    assert "restore its files" in refused.value.help_line


def test_node_without_the_folder_of_its_cluster_is_told_where_to_get_it(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["up", "--secure", "--join", "localhost:1", "--data", str(tmp_path / "data")]) == 1

    err = capsys.readouterr().err
    assert f"{tmp_path}/data.security is missing" in err
    assert "--secret FILE" in err


@pytest.mark.parametrize("setting", ["ssl.keystore.location=own.pem", "sasl.enabled.mechanisms=SCRAM-SHA-512", "ssl.keystore.type=PKCS12"])
def test_secured_node_does_not_restart_in_plaintext(tmp_path: Path, capsys: pytest.CaptureFixture[str], setting: str) -> None:
    complete_folder(security_folder_of(tmp_path / "data"), ["localhost"])

    assert main(["up", "--data", str(tmp_path / "data"), "--port", "0", "--set", setting]) == 2
    assert f"{setting.partition('=')[0]} conflicts" in capsys.readouterr().err


@pytest.mark.parametrize("option", ["--registry-port", "--connect-port"])
def test_registry_and_connect_need_users_on_a_node_with_acls(tmp_path: Path, capsys: pytest.CaptureFixture[str], option: str) -> None:
    command = ["up", "--data", str(tmp_path / "data"), "--port", "0", "--set", f"authorizer.class.name={STANDARD_AUTHORIZER}"]

    assert main([*command, option, "0"]) == 2
    assert "need --users" in capsys.readouterr().err


def test_open_controller_listener_is_reported() -> None:
    given = {"listeners": "SASL_SSL://:9092,CONTROLLER://:9093", "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT"}

    assert "listener CONTROLLER" in str(exposure_notice(Settings.of(BROKER_SETTINGS, given)))


def test_node_stays_secured_under_another_path_to_its_data(tmp_path: Path) -> None:
    data, link = tmp_path / "data", tmp_path / "link"
    (data / "inner").mkdir(parents=True)
    link.symlink_to(data)
    assert security_folder_of(link).directory == tmp_path / "link.security"
    complete_folder(security_folder_of(data), ["localhost"])

    for path in (link, data / "inner" / ".."):
        assert is_secured({}, path, is_asked=False)
        assert security_folder_of(path).directory.samefile(tmp_path / "data.security")

    (tmp_path / "link.security").mkdir()
    assert security_folder_of(link).directory == tmp_path / "link.security"


def test_new_password_of_admin_reaches_the_node_and_the_users_file(tmp_path):
    folder = security_folder_of(tmp_path / "data")
    before = complete_folder(folder, ["localhost"])
    users = [{"username": name, "algorithm": "sha256", "salt": "s", "password_hash": "h"} for name in ("admin", "other")]
    folder.users.write_text(json.dumps({"users": users}))
    line = f"odradek user password admin --data {tmp_path / 'data'} --password-stdin --yes"

    assert (run_line(line, b'a" user_x="b').code, read_user_password(folder)) == (1, before.user_password)
    assert run_line(line, b"new; pass=word #1").code == 0

    after, changed = complete_folder(folder, ["localhost"]), json.loads(folder.users.read_text())
    assert (after.user_password, after.node_password, changed["users"][1]) == ("new; pass=word #1", before.node_password, users[1])
    assert asyncio.run(UserFile(changed).has_password("admin", after.user_password))


def test_jwks_url_lets_the_services_of_a_secured_node_accept_tokens(tmp_path):
    key, unknown = (ECKey.generate_key("P-256", {"kid": "one"}) for _ in range(2))
    (keys := tmp_path / "keys.json").write_text(json.dumps({"keys": [key.as_dict(private=False)]}))
    claims = {"sub": "ada", "iss": "provider", "iat": int(time.time()), "exp": int(time.time()) + 3600}
    words = f"--data={tmp_path}/data", "--port=0", "--connect-port=0", f"--set=sasl.oauthbearer.jwks.endpoint.url={keys.as_uri()}"
    with started(tmp_path, "up", "--secure", *words, "--set=sasl.oauthbearer.expected.issuer=provider") as url:
        for signer, status in ((key, 200), (unknown, 401)):
            headers = {"Authorization": f"Bearer {jwt.encode({'alg': 'ES256', 'kid': 'one'}, claims, signer)}"}
            assert httpx.get(f"{url}/connectors", headers=headers, trust_env=False, timeout=TIMEOUT_S).status_code == status
