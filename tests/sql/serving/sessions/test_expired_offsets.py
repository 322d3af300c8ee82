"""Persistent queries and views of topics continue exactly after their groups' offsets have expired."""

import json

import pytest

from odradek.client import TopicPartition
from odradek.client.blocking import Admin
from odradek.sql import connect
from tests.support.polling import eventually
from tests.support.sql_server import FAST, sql_server

STATEMENTS = """
    CREATE STREAM sales (shop STRING, amount INT) WITH (KAFKA_TOPIC='{}', VALUE_FORMAT='JSON');
    CREATE TABLE total_table AS SELECT shop, SUM(amount) AS amount FROM sales GROUP BY shop;
    CREATE MATERIALIZED VIEW total_view AS SELECT shop, SUM(amount) AS amount FROM sales GROUP BY shop;"""


def sell(topic, count):
    for _ in range(count):
        topic.send(json.dumps({"shop": "berlin", "amount": 1}))


def totals(sql):
    return [sql.execute(f"SELECT amount FROM {name} WHERE shop = 'berlin'").fetchall() for name in ("total_table", "total_view")]


@pytest.fixture
def settings(service, tmp_path):
    return FAST | service | {"state.dir": str(tmp_path), "auto.offset.reset": "earliest", "processing.guarantee": "exactly_once_v2"}


@pytest.fixture
def sales(broker, settings):
    """A topic with ten sales, whose queries have stopped and lost their offsets."""
    topic = broker.create_topic()
    sell(topic, 10)
    with connect(bootstrap=broker.bootstrap, settings=settings) as sql:
        sql.execute(STATEMENTS.format(topic.name))
        eventually(lambda: totals(sql), [[(10,)], [(10,)]])
    with Admin(broker.bootstrap) as admin:

        def delete_groups():
            groups = [group.group_id for group in admin.list_groups() if settings["ksql.service.id"] in group.group_id]
            return groups and list(admin.delete_groups(groups).refused)

        eventually(delete_groups, [])
    return topic


def test_a_table_and_a_view_continue_exactly(broker, settings, sales):
    sell(sales, 1)
    with connect(bootstrap=broker.bootstrap, settings=settings) as sql:
        eventually(lambda: totals(sql), [[(11,)], [(11,)]])


def test_a_table_and_a_view_stop_and_name_the_remedies_when_their_unread_input_was_deleted(broker, service, sales, tmp_path):
    sell(sales, 2)
    with Admin(broker.bootstrap) as admin:
        admin.delete_records({TopicPartition(sales.name, 0): 11}).all()
    with sql_server(broker.bootstrap, tmp_path / "server", service) as server, connect(server.url) as sql:

        def errors(name):
            (query_id,) = (row[0] for row in sql.execute("SHOW QUERIES").fetchall() if name in row[0])
            return str(sql.execute(f"EXPLAIN {query_id}").entity["queryDescription"]["queryErrors"])

        eventually(lambda: f"--topic {sales.name}:0 --to-earliest" in errors("TOTAL_TABLE"), True)
        eventually(lambda: "before they were processed. Drop the view and create it again" in errors("TOTAL_VIEW"), True)
