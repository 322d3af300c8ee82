"""After a random history of SQL's grants, all services agree with a Kafka client, also after a restart, a failover and a restore."""

import json
import os
import random
import secrets
import ssl
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

import httpx
import psycopg
import pytest
from confluent_kafka.admin import AdminClient

from tests.access import grant_histories as histories
from tests.access.cluster import authorized_operations, login
from tests.access.connect_workers import sink, source
from tests.access.grant_histories import ADMIN, TABLES, TEAMS, USERS, VIEWS, topic_of
from tests.sampling import random_seed
from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S, wait_until
from tests.support.regions import Region
from tests.support.shell_line import output_of, run_line

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1_500)]

STEPS = 30
SERVICES = ("registry", "connect", "sql", "rest", "console", "postgres")
CERTIFICATE = "east.security/certificate.pem"
KEY_SCHEMA = {"schema": json.dumps("string")}


class Platform:
    """A region's services, as its users reach them."""

    def __init__(self, region):
        self.region = region

    def url(self, service, path):
        return f"{'http' if service == 'connect' else 'https'}://localhost:{self.region.ports[service]}{path}"

    def http(self, user=None):
        tls = ssl.create_default_context(cafile=CERTIFICATE)
        return httpx.Client(verify=tls, auth=user and login(user), trust_env=False, timeout=TIMEOUT_S)

    def postgres(self, user):
        port = self.region.ports["postgres"]
        return psycopg.connect(host="localhost", port=port, user=user, password=login(user)[1], dbname="standard", autocommit=True)

    def wait_until_ready(self):
        def is_ready(service):
            with self.http() as client, suppress(httpx.TransportError):
                return client.get(self.url(service, "/readyz")).status_code == 200
            return False

        for service in SERVICES[:-1]:
            wait_until(partial(is_ready, service), service)

    def kafka_operations(self, user):
        name, password = login(user)
        settings = {"bootstrap.servers": f"localhost:{self.region.port}", "security.protocol": "SASL_SSL", "ssl.ca.location": CERTIFICATE}
        client = AdminClient(settings | {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": name, "sasl.password": password})
        return {table: authorized_operations(client, topic_of(table)) for table in TABLES}

    def reads_in_sql(self, user, relation):
        with self.postgres(user) as connection:
            try:
                return bool(connection.execute(f"SELECT * FROM {relation}").fetchall())
            except psycopg.errors.UndefinedTable, psycopg.errors.InsufficientPrivilege:
                return False

    def writes_in_sql(self, user, table):
        with self.postgres(user) as connection:
            try:
                connection.execute(f"INSERT INTO {table} VALUES (2, 9)")
            except psycopg.errors.UndefinedTable, psycopg.errors.InsufficientPrivilege:
                return False
        return True

    @contextmanager
    def console(self, user):
        with self.http() as client:
            client.base_url = self.url("console", "/c/local/")

            def load_csrf_token():
                client.headers["x-csrf-token"] = client.get("missing").text.partition('"csrf-token" content="')[2].partition('"')[0]

            load_csrf_token()
            client.post("sign-in", json=list(zip(("user", "password"), login(user), strict=True))).raise_for_status()
            load_csrf_token()
            client.event_hooks["request"].append(lambda request: request.headers.update({"x-submission": secrets.token_hex(8)}))
            yield client

    def may_create_connector(self, user, config):
        """The connector is created stopped, so it never runs."""
        name = f"probe-{user}"
        body = {"name": name, "config": config, "initial_state": "STOPPED"}
        with self.http(user) as client:
            response = client.post(self.url("connect", "/connectors"), json=body)
            assert response.status_code in (201, 403), response.text
            if response.status_code == 201:
                client.delete(self.url("connect", f"/connectors/{name}")).raise_for_status()
        return response.status_code == 201

    def reads(self, user, table):
        topic = topic_of(table)
        with (
            self.http(user) as client,
            client.stream("GET", self.url("rest", f"/topics/{topic}/events?from=earliest")) as events,
            self.console(user) as console,
        ):
            return {
                "rest": events.status_code == 200,
                "sql": self.reads_in_sql(user, table),
                "console": "secret" in console.get(f"topic/{topic}/export").text.lower(),
                "connect": self.may_create_connector(user, sink(f"http://127.0.0.1:{free_port()}", topic)),
            }

    def writes(self, user, table):
        """REST and the console write tombstones, which need no schema."""
        topic = topic_of(table)
        binary = {"content-type": "application/vnd.kafka.binary.v2+json"}
        with self.http(user) as client, self.console(user) as console:
            responses = {
                "rest": client.post(self.url("rest", f"/topics/{topic}"), json={"records": [{"value": None}]}, headers=binary),
                "registry": client.post(self.url("registry", f"/subjects/{topic}-key/versions"), json=KEY_SCHEMA),
                "console": console.post(f"topic/{topic}/produce", json=[("key_encoding", "text"), ("value_encoding", "null")]),
            }
        for service, response in responses.items():
            assert response.status_code in (200, 403), (service, response.text)
        found = {service: response.status_code == 200 for service, response in responses.items()}
        return found | {"sql": self.writes_in_sql(user, table), "connect": self.may_create_connector(user, source(topic))}

    def access(self):
        """Check that the services agree with the broker, and return what each user may do."""
        found = {}
        for user in USERS:
            for table, operations in self.kafka_operations(user).items():
                topic = topic_of(table)
                reads, writes = self.reads(user, table), self.writes(user, table)
                with self.http(user) as client:
                    has_schema = client.get(self.url("registry", f"/subjects/{topic}-key/versions/latest")).status_code == 200
                assert reads == dict.fromkeys(reads, "READ" in operations), (user, topic)
                assert writes == dict.fromkeys(writes, "WRITE" in operations), (user, topic)
                assert has_schema == bool(operations & {"READ", "WRITE"}), (user, topic)
                found[user, table] = operations
            found |= {(user, view): self.reads_in_sql(user, view) for view in VIEWS}
        return found


def run_history(platform, rng):
    region = platform.region
    for user in (*USERS, ADMIN):
        assert run_line(f"odradek user create {user} --password-stdin --context east", f"{login(user)[1]}\n".encode()).code == 0
    region.run("acl", "create", "--user", ADMIN, "--all", "*", "--all", "cluster:", "--yes")
    region.run("acl", "create", "--user", "*", "--all", "group:connect-probe-*", "--yes")
    with ExitStack() as stack:
        connections = {user: stack.enter_context(platform.postgres(user)) for user in (*USERS, ADMIN)}
        steps = histories.role_steps()
        connections[ADMIN].execute(steps[0].text)
        for team in TEAMS:
            region.run("acl", "create", "--role", team, "--all", f"{team}-*", "--yes")
        for step in (step for table in TABLES for step in histories.relation_steps(table)):
            connections[ADMIN].execute(step.text)
        for step in (step for _ in range(STEPS) for step in histories.random_steps(rng)):
            print(step.user, step.text)
            with suppress(psycopg.Error):
                connections[step.user].execute(step.text)
    with platform.http(ADMIN) as client:
        for table in TABLES:
            url = platform.url("registry", f"/subjects/{topic_of(table)}-key/versions")
            client.post(url, json=KEY_SCHEMA).raise_for_status()


def test_services_agree_after_a_restart_a_failover_and_a_restore(tmp_path, monkeypatch, request):
    # A secured restore changes the umask.
    request.addfinalizer(partial(os.umask, os.umask(0o022)))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    print("seed", seed := random_seed())
    with ExitStack() as stack:
        east, west, restored = (stack.enter_context(Region(tmp_path, name, services=SERVICES)) for name in ("east", "west", "restored"))

        def start(region, *words):
            region.start("--all", *words)
            output_of("context", "add", region.name, "--replace", "-b", region.bootstrap, "--config", "east.security/client.properties")
            return Platform(region)

        platform = start(east, "--secure", "--backup-to", "bucket")
        platform.wait_until_ready()
        run_history(platform, random.Random(seed))
        expected = platform.access()
        print(expected)

        east.process.stop()
        start(east, "--secure", "--backup-to", "bucket").wait_until_ready()
        assert platform.access() == expected

        standby = start(west, "--standby-of", "east", "--secret", "east.security/cluster.secret")
        west.run("standby", "status", "--wait", "--timeout", 180)
        east.process.stop()
        west.run("standby", "promote", "--force", "--yes", "--timeout", 180)
        standby.wait_until_ready()
        assert standby.access() == expected
        west.process.stop()

        output_of("backup", "restore", "bucket", "--data", "restored", "--secret", "east.security/cluster.secret")
        platform = start(restored, "--secure")
        platform.wait_until_ready()
        assert platform.access() == expected
