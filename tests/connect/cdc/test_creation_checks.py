"""`create` rejects a CDC source that lacks a privilege or an ACL, and the printed commands make it run."""

import re
import shlex

import pytest

from odradek.client import ResourceKind, TopicPartition
from odradek.client.blocking import Consumer
from tests.access.cluster import acl, login, secured_cluster
from tests.access.connect_workers import acl_worker, routed_to
from tests.connect.cdc.catalog.followed import Followed
from tests.connect.cdc.test_cdc_recovery import only_mariadb, only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("node")) as started:
        yield started


@pytest.fixture(scope="module")
def worker(cluster):
    cluster.add_user("admin")
    with pytest.MonkeyPatch.context() as patch:
        for name in ("FRESH_S_MIN", "FRESH_S_PER_ENTRY"):
            patch.setattr(f"odradek.web.access.acl_copy.{name}", 0)
        with acl_worker(cluster) as started:
            yield started


@pytest.fixture
def shop(server, cluster, worker):
    followed = Followed(server, cluster.bootstrap, worker, "http://127.0.0.1:1")
    followed.sql("CREATE TABLE t (id int PRIMARY KEY, secret text)", "INSERT INTO t VALUES (1, 'a')")
    yield followed
    worker(f"DELETE /connectors/{followed.name}")
    followed.connection.close()


def create(shop, settings=(), **options):
    """The error, which is empty if the connector was created."""
    status, body = shop.worker(f"PUT /connectors/{shop.name}/config", shop.plain_config() | dict(settings), **options)
    assert status in (201, 400, 403), body
    return "" if status == 201 else body["message"]


def run_printed_sql(shop, error):
    statements = re.findall(r"(?:GRANT|ALTER) [^;]+;", re.sub("or on Amazon RDS.*", "", error))
    assert statements, error
    shop.sql(*statements)


def printed_acls(error, user):
    command = shlex.split(re.search("`(.*)`", error)[1])
    assert command[:3] == ["odradek", "acl", "create"]
    assert command[3:5] in (["--user", user], ["--principal", f"User:{user}"])
    return [acl(user, option[2:].replace("-", "_").upper(), name) for option, name in zip(command[5::2], command[6::2], strict=True)]


def await_changes(shop, cluster, topic=None):
    """Wait for the snapshot's row, and then for a change."""
    topic = topic or f"{shop.name}.{shop.schema}.t"

    def has_record():
        tasks = shop.worker(f"GET /connectors/{shop.name}/status")[1].get("tasks", [])
        assert all(task["state"] != "FAILED" for task in tasks), tasks
        return consumer.get_many(timeout_s=0.2)

    settings = {"auto.offset.reset": "earliest", "isolation.level": "read_committed", "allow.auto.create.topics": "false"}
    with Consumer(settings=cluster.client("admin") | settings | {"metadata.max.age.ms": "200"}) as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        wait_until(has_record, "the snapshot")
        shop.sql("INSERT INTO t VALUES (2, 'b')")
        wait_until(has_record, "the change")


@only_postgres
def test_a_postgresql_user_gets_the_statements_that_it_needs(shop, cluster):
    shop.sql(f"CREATE ROLE {shop.name} LOGIN")
    settings = {"database.user": shop.name}
    assert "Set publication.autocreate.mode=filtered" in create(shop, settings)
    assert shop.sql("SELECT * FROM pg_publication") == []

    settings |= {"publication.autocreate.mode": "filtered"}
    error = create(shop, settings)
    assert all(text in error for text in ("REPLICATION;", "GRANT CREATE ON DATABASE", "GRANT SELECT ON", "OWNER TO"))
    assert shop.worker("PUT /connector-plugins/postgres-changes/config/validate", shop.plain_config() | settings)[1]["error_count"]
    run_printed_sql(shop, error)
    assert create(shop, settings) == ""
    await_changes(shop, cluster)


@only_postgres
def test_a_publication_that_lacks_a_table_must_belong_to_the_user(shop, cluster):
    shop.sql(f"CREATE ROLE {shop.name} LOGIN REPLICATION", f"ALTER TABLE t OWNER TO {shop.name}", "CREATE PUBLICATION dbz_publication")
    settings = {"database.user": shop.name, "publication.autocreate.mode": "filtered"}
    error = create(shop, settings)
    assert "may not add tables to the publication" in error
    run_printed_sql(shop, error)
    assert create(shop, settings) == ""
    await_changes(shop, cluster)


@only_postgres
def test_a_user_with_a_publication_needs_only_the_published_columns(shop, cluster):
    shop.sql(f"CREATE ROLE {shop.name} LOGIN REPLICATION", f"GRANT SELECT (id) ON t TO {shop.name}")
    shop.sql("CREATE PUBLICATION dbz_publication FOR TABLE t")
    assert "GRANT SELECT" in create(shop, {"database.user": shop.name})
    assert create(shop, {"database.user": shop.name, "column.exclude.list": "public.t.secret"}) == ""
    await_changes(shop, cluster)


@only_mariadb
def test_a_mysql_user_gets_the_statements_that_it_needs(shop, cluster):
    shop.sql(f"CREATE USER {shop.name}@'127.0.0.1'", f"GRANT SELECT ON {shop.name}.* TO {shop.name}@'127.0.0.1'")
    error = create(shop, {"database.user": shop.name})
    assert "GRANT REPLICATION SLAVE" in error
    run_printed_sql(shop, error)
    assert create(shop, {"database.user": shop.name}) == ""
    await_changes(shop, cluster)


@only_postgres
def test_an_unreachable_database_is_left_to_the_task(shop):
    assert create(shop, {"database.port": str(free_port())}) == ""


@only_postgres
@pytest.mark.parametrize("is_routed", [False, True])
def test_an_owner_gets_the_acls_of_its_topics(shop, cluster, is_routed):
    user = shop.name
    granted = [acl(user, "READ", user, ResourceKind.GROUP)]
    cluster.add_user(user, *granted)
    settings = routed_to("elsewhere") | {"transforms.r.regex": r".*\.t"} if is_routed else {}
    error = create(shop, settings, auth=login(user))
    assert f"may not write to the topic {'elsewhere' if is_routed else f'{user}.public.t'}" in error
    cluster.set_acls(user, *granted, *printed_acls(error, user))
    assert create(shop, settings, auth=login(user)) == ""
    await_changes(shop, cluster, "elsewhere" if is_routed else None)


@only_postgres
def test_the_connectors_kafka_clients_get_the_acls_of_its_topics(shop, cluster):
    user = shop.name
    granted = [acl(user, "WRITE", "connect-*", kind) for kind in (ResourceKind.TOPIC, ResourceKind.TRANSACTIONAL_ID)]
    cluster.add_user(user, *granted, acl(user, "DESCRIBE", f"{user}.*"))
    credentials = {name: text for name, text in cluster.client(user).items() if name.startswith("sasl.")}
    settings = {f"{kind}.override.{name}": text for kind in ("producer", "consumer", "admin") for name, text in credentials.items()}
    error = create(shop, settings)
    assert f"may not write to the topic {user}.public.t" in error
    cluster.set_acls(user, *granted, *printed_acls(error, user))
    assert create(shop, settings) == ""
    await_changes(shop, cluster)
