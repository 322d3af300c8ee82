"""No tool deletes a role that owns something, because that would stop, and then belong to the next role of its name."""

from types import SimpleNamespace

import psycopg
import pytest
import yaml

from odradek.client import NewTopic
from odradek.security.roles import existence
from tests.access.cluster import SUPER_USERS, login, secured_cluster
from tests.access.connect_workers import acl_worker, sink
from tests.access.sql_service import sql_service
from tests.console.harness import Session, console
from tests.console.pipeline import until
from tests.support.odradek_node import free_port
from tests.support.shell_line import run_line

SUPERS = f"{SUPER_USERS};User:sql"


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    with secured_cluster(tmp_path_factory.mktemp("node"), settings={"super.users": SUPERS}) as cluster:
        for user in ("admin", "sql"):
            cluster.add_user(user)
        cluster.admin.create_topics({"pay-cards": NewTopic(1)}).all()
        with (
            acl_worker(cluster) as worker,
            sql_service(cluster, home / "sql", {"ksql.connect.url": worker.url}, super_users=SUPERS) as sql,
            pytest.MonkeyPatch.context() as patch,
        ):
            patch.setenv("XDG_CONFIG_HOME", str(home))
            (home / "admin.properties").write_text("".join(f"{name}={value}\n" for name, value in cluster.client("admin").items()))
            context = f"-b {cluster.bootstrap} --config {home / 'admin.properties'} --sql {sql.server.url}"
            odradek(f"context add down {context} --connect http://127.0.0.1:{free_port()}", context=None)
            odradek(f"context add admin {context} --connect {worker.url}", context=None)
            yield SimpleNamespace(cluster=cluster, worker=worker, sql=sql, home=home)


def odradek(line, code=0, context="admin"):
    result = run_line(f"odradek {line}" + (f" --context {context}" if context else ""))
    assert result.code == code, result.err
    return result.out + result.err


def create_team(platform, role):
    """The role owns the connector `pay-ROLE`, and the view `of_ROLE`."""
    odradek(f"role create {role} --prefix pay- --yes")
    platform.sql.wait_for_acls(platform.cluster)
    config = sink(f"http://127.0.0.1:{free_port()}", "pay-cards") | {"odradek.owner": f"Role:{role}"}
    until(lambda: platform.worker(f"PUT /connectors/pay-{role}/config", config)[0] == 201)
    with platform.sql.postgres("admin", dbname="standard") as admin:
        admin.execute(f"CREATE VIEW of_{role} AS SELECT 1 AS n; ALTER VIEW of_{role} OWNER TO {role}")


def exists(platform, role):
    return existence(f"Role:{role}") in platform.cluster.admin.acls.list()


def test_command_needs_another_owner(platform):
    create_team(platform, "cli")
    odradek("role create heirs --prefix pay- --yes")

    assert "it owns the view of_cli, the connector pay-cli" in odradek("role delete cli --yes", 1)
    assert "cannot check what the role heirs owns" in odradek("role delete heirs --yes", 1, context="down")
    assert exists(platform, "cli")
    odradek("role delete cli --reassign-to heirs --yes")

    assert not exists(platform, "cli")
    assert "it owns the view of_cli, the connector pay-cli" in odradek("role delete heirs --yes", 1)


def test_sql_checks_the_connectors_too(platform):
    create_team(platform, "dropped")
    with platform.sql.postgres("admin", dbname="standard") as admin:
        admin.execute("DROP VIEW of_dropped")
        with pytest.raises(psycopg.errors.DependentObjectsStillExist, match="it owns the connector pay-dropped"):
            admin.execute("DROP ROLE dropped")
        admin.execute('DROP CONNECTOR "pay-dropped"')
        admin.execute("DROP ROLE dropped")

    assert not exists(platform, "dropped")


def test_apply_prunes_a_role_only_with_what_it_owns(platform, tmp_path):
    def prune(code, **prefixes):
        (tmp_path / "teams.yaml").write_text(
            yaml.safe_dump({"topics": {"pay-cards": {"partitions": 1}}, "prefixes": {"roles": ["pruned"], **prefixes}})
        )
        return odradek(f"apply {tmp_path} --prune --yes", code)

    create_team(platform, "pruned")

    assert "it owns the view of_pruned, the connector pay-pruned" in prune(1)
    assert exists(platform, "pruned")
    prune(0, connectors=["pay-pruned"], sql=["of_pruned"])

    assert not exists(platform, "pruned")


def test_console_rejects_the_deletion(platform):
    create_team(platform, "shown")
    with console(platform.home) as url:
        session = Session(f"{url}/c/admin/")
        user, password = login("admin")
        until(lambda: session.post("sign-in", {"user": user, "password": password}).is_success)
        session.reload()

        response = session.post("security/roles/delete", {"name": "shown", "confirm": "shown"})

    assert (response.status_code, "it owns the view of_shown, the connector pay-shown" in response.text) == (400, True)
    assert exists(platform, "shown")
