"""The ACLs of an installation can be older than the topic with the summary of the SQL commands."""

import asyncio

from odradek.security.acl import Permission
from odradek.sql.runtime.server import command_summary
from tests.access.cluster import acl, secured_cluster
from tests.access.sql_service import add_service_user, sql_service
from tests.support.polling import TIMEOUT_S

TOPIC = "_confluent-ksql-default__command_summary"


def test_server_starts_without_permissions_for_the_summary(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(command_summary, "SAVED_MIN", 1)
    with secured_cluster(tmp_path / "node") as cluster:
        add_service_user(cluster)
        granted = [granted for granted in cluster.admin.acls.list() if granted.principal == "User:sql"]
        for number, denied in enumerate(["ALL", "WRITE", None, "READ", "ALL"]):
            denials = [] if denied is None else [acl("sql", denied, TOPIC, permission=Permission.DENY)]
            cluster.set_acls("sql", *granted, *denials)
            caplog.clear()
            with sql_service(cluster, tmp_path / "sql") as service:
                shared = service.server.engine.services
                assert len(shared.state.catalog.types) == number
                service.run("admin", f"CREATE TYPE kept{number} AS INT; CREATE TYPE trial AS INT; DROP TYPE trial;")
                asyncio.run_coroutine_threadsafe(shared.save_summary(), shared.loop).result(TIMEOUT_S)
                assert service.http.get("/readyz").status_code == 200
            if denied in ("ALL", "WRITE"):
                assert "the summary of the commands cannot be stored" in caplog.text
