"""`odradek cluster secret`, in folders and on a running cluster."""

import asyncio
import base64
import itertools
import json
import os
import shutil
import threading
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from confluent_kafka import Producer
from cryptography import x509

from odradek.cli.common.chosen_cluster import connector_with
from odradek.cli.doctor.port_inspection import first_response
from odradek.cli.node.security_folder import complete_folder, current_secret, import_secret, read_secret, security_folder_of
from odradek.client import Admin
from odradek.client.connection.core.address import Address
from odradek.protocol.messages.metadata import MetadataRequest
from odradek.web.access.user_login import log_in
from odradek.web.kafka_credentials import credential_candidates, rejection
from tests.console.harness import started
from tests.support.odradek_node import free_port
from tests.support.polling import eventually, wait_until
from tests.support.shell_line import run_line

MACHINES = ("a", "b", "c")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """The folder of machine `a`. `joined.secret` is the copy that the others join with."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    folder = security_folder_of(tmp_path / "a")
    complete_folder(folder, ["localhost"])
    shutil.copy(folder.cluster_secret, "joined.secret")
    return folder


def succeed(line, given=b""):
    ran = run_line(f"odradek {line}", given)
    assert ran.code == 0, ran.err
    return ran.out


def fail(line):
    ran = run_line(f"odradek {line}")
    assert ran.code != 0, ran.out
    return ran.err


def files_of(folder):
    return {path.name: (path.read_bytes(), path.stat().st_mode, path.stat().st_uid) for path in folder.directory.iterdir()}


def test_steps_in_the_wrong_order_and_a_cancelled_rotation_change_nothing(folder):
    before = files_of(folder)
    complete_folder(security_folder_of(Path("other").absolute()), ["localhost"])

    assert "no new secret" in fail("cluster secret use --force --data a")
    assert "no old secret" in fail("cluster secret retire --force --data a")
    assert "is not new" in fail("cluster secret add joined.secret --data a")
    assert "is not a cluster secret" in fail(f"cluster secret add {folder.node} --data a")
    assert "has no cluster secret" in fail("cluster secret create --data missing")
    assert succeed("cluster secret create --data a") == succeed("cluster secret create --data a")
    assert "another new secret" in fail("cluster secret add other.security/cluster.secret --data a")
    assert "still uses the old secret" in fail("cluster secret retire --force --data a")
    assert "cannot reach" in run_line(f"odradek cluster secret use --data a -b 127.0.0.1:{free_port()}").err
    succeed("cluster secret cancel --force --data a")

    assert files_of(folder) == before


@pytest.mark.parametrize("completed_writes", range(6))
def test_start_after_an_interrupted_switch_has_one_whole_secret(folder, monkeypatch, completed_writes):
    def replace(source, target):
        if next(writes) == completed_writes:
            raise OSError(28, "No space left on device")
        os.replace(source, target)

    succeed("cluster secret create --data a")
    old, new, writes = current_secret(folder), read_secret(folder.next_secret), itertools.count()
    with monkeypatch.context() as patch:
        patch.setattr(Path, "replace", replace)
        assert "repeat the command" in fail("cluster secret use --force --data a")

    import_secret(folder, Path("joined.secret"))
    complete_folder(folder, ["localhost"])

    assert current_secret(folder) == read_secret(folder.cluster_secret) == (new if completed_writes else old)
    node, authority = (x509.load_pem_x509_certificate(path.read_bytes()) for path in (folder.node, folder.authority))
    node.verify_directly_issued_by(authority)


def test_retired_secret_neither_returns_nor_stops_a_start(folder):
    # As root, this also checks that the node's user still owns the files.
    owner = os.geteuid() or 12345
    for path in (folder.directory, *folder.directory.iterdir()):
        with suppress(OSError):
            os.chown(path, owner, -1)
    for step in ("create", "use --force", "retire --force") * 2:
        succeed(f"cluster secret {step} --data a")
    before = files_of(folder)

    import_secret(folder, Path("joined.secret"))

    assert "is not new" in fail("cluster secret add joined.secret --data a")
    assert files_of(folder) == before
    assert folder.certificate.read_text() == current_secret(folder).certificate
    assert {uid for _, _, uid in before.values()} == {folder.directory.stat().st_uid}
    assert [name for name, (_, mode, _) in before.items() if mode & 0o077] == ["certificate.pem"]


class Cluster:
    def __init__(self, home, stack):
        self.home = home
        self.ports = {machine: free_port() for machine in MACHINES}
        self.addresses = [Address("127.0.0.1", port) for port in self.ports.values()]
        self.bootstrap = ",".join(map(str, self.addresses))
        self.running = {machine: stack.enter_context(ExitStack()) for machine in MACHINES}

    def restart(self, machine):
        self.running[machine].close()
        words = ["up", "--secure", "--data", machine, "--port", str(self.ports[machine])]
        words += [] if machine == "a" else ["--join", str(self.addresses[0]), "--secret", "joined.secret"]
        self.running[machine].enter_context(started(self.home, *words, ready="serves Kafka clients"))

    def wait_until_healthy(self):
        def is_healthy():
            ran = run_line(f"odradek cluster status -b {self.bootstrap} --config a.security/client.properties -o json")
            nodes = json.loads(ran.out)["nodes"] if ran.code == 0 else []
            return [(node["state"], len(node["roles"])) for node in nodes] == [("serves", 2)] * 3

        wait_until(is_healthy)

    def step(self, verb, machine):
        return f"cluster secret {verb} --data {machine} -b {self.bootstrap}"

    def next_steps(self):
        return [json.loads(line)["next_step"] for line in run_line(f"odradek {self.step('status', 'b')} -o json").out.splitlines()]

    def accepts(self, settings):
        return [asyncio.run(rejection(connector_with(settings), address)) is None for address in self.addresses]


def login(user, password, mechanism="PLAIN", options=""):
    return {
        "security.protocol": "SASL_SSL",
        "ssl.truststore.location": "a.security/certificate.pem",
        "sasl.mechanism": mechanism,
        "sasl.jaas.config": f'LoginModule required username="{user}" password="{password}" {options};',
    }


async def console_mechanism(cluster, user, password):
    client = login(user, password)
    accepted = await log_in(credential_candidates(user, password, client), client, cluster.addresses)
    return accepted.credentials.mechanism


async def token_login(bootstrap):
    async with Admin(bootstrap, login("alice", "secret")) as admin:
        token = await admin.tokens.create()
    return login(token.token_id, base64.b64encode(token.hmac).decode(), "SCRAM-SHA-256", 'tokenauth="true"')


@contextmanager
def writing(bootstrap):
    """An ordinary user of librdkafka writes with PLAIN. Yields the list of delivery errors, with None for each success."""
    settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.username": "alice", "sasl.password": "secret"}
    settings |= {"ssl.ca.location": "a.security/certificate.pem", "enable.idempotence": True, "reconnect.backoff.max.ms": 200}
    producer, results, stop = Producer({"bootstrap.servers": bootstrap, "log_level": 0, **settings}), [], threading.Event()

    def write():
        while not stop.wait(0.1):
            producer.produce("orders", b"record", on_delivery=lambda error, _: results.append(error))
            producer.poll(0)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield results
    finally:
        stop.set()
        thread.join()
    assert producer.flush(60) == 0


@pytest.mark.timeout(400)
def test_rotation_keeps_the_cluster_writable_and_shuts_out_the_old_secret(folder, tmp_path):
    old = current_secret(folder)
    with ExitStack() as stack:
        cluster = Cluster(tmp_path, stack)
        for machine in MACHINES:
            cluster.restart(machine)
        cluster.wait_until_healthy()
        save_context = f"context add admin --replace -b {cluster.bootstrap} --config {folder.properties}"
        succeed(save_context)
        succeed("topic create orders --partitions 3 --replication-factor 3")
        succeed("acl create --user alice --write orders --yes")
        succeed("user create alice --password-stdin", b"secret\n")
        eventually(lambda: cluster.accepts(login("alice", "secret")), [True] * 3)
        # A node of release 0.4.0 would reject PLAIN for this user.
        assert asyncio.run(console_mechanism(cluster, "alice", "secret")) == "SCRAM-SHA-512"
        assert asyncio.run(console_mechanism(cluster, "admin", old.password_by_user["admin"])) == "PLAIN"
        old_logins = [*(login(*pair) for pair in old.password_by_user.items()), asyncio.run(token_login(cluster.bootstrap))]

        succeed("cluster secret create --data a")
        succeed(f"cluster secret add {folder.next_secret} --data b")
        eventually(cluster.next_steps, ["use", "use", "add"])
        wait_until(lambda: "broker 3 does not accept" in fail(cluster.step("use --timeout 1", "a")))
        succeed(f"cluster secret add {folder.next_secret} --data c")

        with writing(cluster.bootstrap) as results, asyncio.Runner() as runner:
            for machine in MACHINES:
                succeed(cluster.step("use", machine))
                if machine == "c":
                    eventually(cluster.next_steps, ["retire", "retire", "restart"])
                    wait_until(lambda: "broker 3 does not use" in fail(cluster.step("retire --timeout 1", "a")))
                cluster.restart(machine)
                cluster.wait_until_healthy()
                count = len(results)
                wait_until(lambda count=count: len(results) > count, "a write between the restarts")

            connections = [runner.run(connector_with(one)(cluster.addresses[0])) for one in old_logins]

            def responding():
                return [bool(runner.run(first_response(*one, MetadataRequest(topics=[]), 60))) for one in connections]

            assert responding() == [True] * 3
            for machine in MACHINES:
                succeed(cluster.step("retire", machine))
            eventually(cluster.next_steps, [None] * 3)
            assert responding() == [False] * 3
            for _, writer in connections:
                writer.close()

        assert [cluster.accepts(one) for one in old_logins] == [[False] * 3] * 3
        assert set(results) == {None}
        succeed(save_context)
        assert succeed(f"consume orders -n {len(results)}") == "record\n" * len(results)
