"""A SQL plan has the caller's permissions, and never drops what the caller may not see."""

import pytest

from odradek.sql import connect
from tests.access.cluster import acl, login, secured_cluster
from tests.access.sql_service import add_service_user, sql_service
from tests.cli.apply.test_sql_folders import Site

ORDERS = "CREATE STREAM orders (n INT) WITH (KAFKA_TOPIC='shop-orders', VALUE_FORMAT='JSON', PARTITIONS=1);\n"
VIEW = "CREATE MATERIALIZED VIEW hidden WITH (KAFKA_TOPIC='other-totals') AS SELECT SUM(n) AS total FROM orders;"


@pytest.fixture
def sites(tmp_path):
    with secured_cluster(tmp_path) as cluster:
        add_service_user(cluster)
        cluster.add_team("shop")
        cluster.add_user("reader", acl("reader", "READ", "shop-*"))
        with sql_service(cluster, tmp_path / "sql") as sql:
            yield [Site("@", connect(sql.server.url, user=login(user))) for user in ("admin", "shop", "reader")]


def test_denials_are_found_before_the_first_change(sites):
    admin, shop, reader = sites
    assert "needs Write on that topic" in shop.problems(ORDERS + VIEW)
    assert shop.apply(ORDERS) == ["create orders"]
    assert admin.apply(ORDERS + VIEW) == ["create hidden"]

    assert shop.apply(ORDERS, prefixes=[""]) == reader.apply(ORDERS) == []
    assert shop.footprint.readers == {"shop-orders": ["another user's definition", "orders"]}
    assert list(shop.export()) == ["sql/orders.sql"]
    assert [change.costs for change in shop.plan("", prefixes=[""]).changes] == [
        ["breaks the views or queries of other users that read it"]
    ]
    assert "only its owner" in reader.problems("", prefixes=[""])
    assert "conflicts with a definition of another user" in shop.problems(ORDERS + VIEW.replace("other-", "shop-"))
