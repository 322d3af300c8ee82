"""A SQL server with Kafka's ACLs, and third-party clients for it."""

import json
from contextlib import contextmanager

import httpx
import psycopg

from odradek.security.acl import CLUSTER_NAME, ResourceKind
from odradek.security.authorizer import super_users_of
from odradek.web.access.settings import AccessSettings
from tests.access.cluster import acl, login
from tests.support.polling import TIMEOUT_S, wait_until
from tests.support.sql_server import sql_server


class SqlService:
    def __init__(self, server, audit_file):
        self.server, self._audit_file = server, audit_file
        self.http = httpx.Client(base_url=server.url, http1=False, http2=True, trust_env=False, timeout=TIMEOUT_S)

    def send(self, user, text):
        path = "/query" if text.startswith(("SELECT", "WITH", "PRINT")) else "/ksql"
        return self.http.post(path, json={"ksql": text}, auth=login(user))

    def run(self, user, text):
        response = self.send(user, text)
        assert response.status_code == 200, response.text
        return response.json()

    def rows(self, user, text):
        return [one["row"]["columns"] for one in self.run(user, text) if "row" in one]

    def queries(self, user):
        return self.run(user, "SHOW QUERIES")[0]["queries"]

    def postgres(self, user, password=None, **options):
        port = self.server.postgres_port
        return psycopg.connect(host="127.0.0.1", port=port, user=user, password=password or login(user)[1], autocommit=True, **options)

    def wait_for_acls(self, cluster):
        expected = frozenset(cluster.admin.acls.list())

        def copied():
            self.http.get("/info", auth=login("admin"))
            return self.server.engine.services.access.acls.authorizer.acls == expected

        wait_until(copied)

    def wait_for_audit(self, user, operation, resource, name, *, allowed, **more):
        wanted = {"principal": f"User:{user}", "operation": operation, "resource": resource, "name": name, "allowed": allowed, **more}
        wait_until(
            lambda: any(wanted.items() <= json.loads(line).items() for line in self._audit_file.read_text().split("\n")[:-1]), str(wanted)
        )


def add_service_user(cluster):
    """The user `sql` with the ACLs of docs/reference/sql-security.md. It uses SCRAM, so `admin` needs a SCRAM password too."""
    cluster.add_user("admin")
    cluster.add_user(
        "sql",
        acl("sql", "DESCRIBE", CLUSTER_NAME, ResourceKind.CLUSTER),
        *(acl("sql", "ALL", "_confluent-ksql-default_*", ResourceKind[kind]) for kind in ("TOPIC", "GROUP", "TRANSACTIONAL_ID")),
        acl("sql", "WRITE", "default_", ResourceKind.TRANSACTIONAL_ID),
        *(acl("sql", operation, "*") for operation in ("READ", "WRITE", "CREATE", "DELETE", "DESCRIBE_CONFIGS")),
        acl("sql", "CREATE_TOKENS", "*", ResourceKind.USER),
    )


@contextmanager
def sql_service(cluster, directory, settings=None, users=None, super_users=None):
    directory.mkdir(exist_ok=True)
    known = super_users and super_users_of(super_users)
    access = AccessSettings(has_acls=users is None, users=users, super_users=known, audit_file=str(directory / "audit.jsonl"))
    given = cluster.client("sql") | (settings or {})
    with sql_server(cluster.bootstrap, directory / "state", given, access=access, postgres_port=0) as server:
        service = SqlService(server, directory / "audit.jsonl")
        with service.http:
            yield service
