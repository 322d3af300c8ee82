"""The commands use a context's login and CA for its services, and for nothing else."""

import datetime
import json
import ssl
import threading
from argparse import Namespace
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from odradek.cli.common.chosen_cluster import CONNECT_URL, REGISTRY_URL, SQL_URL, choose_cluster
from odradek.cli.common.context_services import ContextServices
from odradek.cli.main import main
from odradek.security.self_signed import issued, new_authority
from odradek.testing import Kafka
from odradek.web.access.access import basic_authorization
from odradek.web.clients.context import DEFAULT_PORTS
from tests.support.odradek_node import free_port

COMMANDS = {"--registry": ["schema", "list"], "--url": ["connect", "list"], "--server": ["sql", "-e", "SHOW STREAMS;"]}
PAYMENTS = basic_authorization("payments", "pä:ss")


class Recorder(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path not in ("/livez", "/readyz") or self.headers["authorization"]:
            self.server.seen.append(self.headers["authorization"])
        self.send_response(401)
        self.end_headers()
        self.wfile.write(json.dumps({"error_code": 401, "message": "recorded"}).encode())


@contextmanager
def recording(scheme):
    with HTTPServer(("127.0.0.1", 0), Recorder) as server:
        server.seen, server.url = [], f"{scheme}://127.0.0.1:{server.server_port}"
        if scheme == "https":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain("node.pem")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield server
        finally:
            server.shutdown()


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("ODRADEK_CONTEXT", raising=False)
    key, certificate = new_authority(now := datetime.datetime.now(datetime.UTC))
    (tmp_path / "ca.pem").write_text(certificate)
    (tmp_path / "node.pem").write_text("".join(issued((key + certificate).encode(), ["127.0.0.1"], now)))
    (tmp_path / "password").write_text("pä:ss\r\n", "utf-8-sig")
    (tmp_path / "token").write_text("a.b.c\r\n", "utf-8-sig")


def add_context(url=None, login="--user payments --password-file password", bootstrap="127.0.0.1:1"):
    urls = [f"--{name}={url}" for name in ("registry", "connect", "sql") if url]
    assert main(["context", "add", "team", "-b", bootstrap, "--tls-ca", "ca.pem", *login.split(), *urls]) == 0
    choose_cluster(options := Namespace(bootstrap=None, context=None))
    return ContextServices(options)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_context_of_up_finds_the_services_on_their_default_ports(scheme, monkeypatch):
    with recording(scheme) as server:
        for name in DEFAULT_PORTS:
            monkeypatch.setitem(DEFAULT_PORTS, name, server.server_port)
        add_context(bootstrap=f"127.0.0.1:{server.server_port}")
        for words in COMMANDS.values():
            main(words)
        assert server.seen == [PAYMENTS] * 3


def test_commands_use_the_next_address_of_a_service_that_is_down():
    with recording("https") as server:
        add_context(f"https://127.0.0.1:{free_port()},{server.url}")
        for words in COMMANDS.values():
            main(words)
        assert server.seen == [PAYMENTS] * 3


def test_context_of_up_has_the_services_of_every_bootstrap_host():
    services = add_context(bootstrap="kafka-1:9092,[fd00::2]:9092,kafka-3:9192")

    assert services.url(SQL_URL) == "https://kafka-1:8088,https://[fd00::2]:8088"
    assert services.login(SQL_URL, "https://kafka-1:8088,https://kafka-3:8088") is None


def test_token_reaches_the_named_services_and_no_others():
    with recording("https") as own, recording("http") as other:
        add_context(own.url, "--token-file token")
        for option, words in COMMANDS.items():
            main([*words, "--context", "team"])
            main([*words, option, own.url + "/"])
            main([*words, option, other.url])
        assert (own.seen, other.seen) == (["Bearer a.b.c"] * 6, [None] * 3)


def test_dlq_authenticates_to_a_connect_worker_without_a_context(monkeypatch):
    monkeypatch.setenv("ODRADEK_CONNECT_PASSWORD", "mine")
    with Kafka() as kafka, recording("https") as server:
        worker = ["--connect", server.url, "--connect-user", "me", "--connect-tls-ca", "ca.pem"]
        main(["dlq", "list", "-b", kafka.bootstrap, *worker])
        assert server.seen == [basic_authorization("me", "mine")]


def test_explicit_credentials_win(tmp_path, monkeypatch):
    (tmp_path / "own").write_text("basic.auth.user.info=me:mine")
    monkeypatch.setenv("ODRADEK_CONNECT_PASSWORD", "mine")
    monkeypatch.setenv("ODRADEK_SQL_PASSWORD", "mine")
    with recording("https") as server:
        add_context(server.url)
        for words, option in zip(COMMANDS.values(), ("--registry-config=own", "--user=me", "--user=me"), strict=True):
            main([*words, option])
        for option in ("--registry", "--url"):
            main([*COMMANDS[option], option, server.url.replace("//", "//me:mine@")])
        assert server.seen == [basic_authorization("me", "mine")] * 5


@pytest.mark.parametrize("url", ["http://kafka.example", "http://localhost.example", "http://127.0.0.1.example"])
def test_login_never_crosses_the_network_in_clear_text(url):
    services = add_context(url)
    assert [services.login(one, url) for one in (REGISTRY_URL, CONNECT_URL, SQL_URL)] == [None] * 3


def test_cluster_on_another_port_does_not_own_the_default_ports():
    assert add_context(bootstrap="kafka.example:9093").url(REGISTRY_URL) is None


def test_show_hides_the_registry_password(capsys):
    add_context("https://kafka.example", "--set basic.auth.user.info=me:mine")
    assert main(["context", "show"]) == 0
    assert "mine" not in capsys.readouterr().out
