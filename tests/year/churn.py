"""The short-lived work of one week. Whatever it creates is dropped again, or abandoned until it expires.

Every week has the same operations on the same amount of live data, so an operation that becomes more expensive depends on history.
"""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from itertools import count, takewhile

from odradek.client import NewTopic, Resource, ResourceType, TopicPartition
from odradek.client.blocking import Consumer, Producer, ShareConsumer
from tests.year.deployment import SERVICES
from tests.year.shop import by_key

EVENTS = "events"
PAGES = ("", "topics", "groups", "flow", "connect", "schemas", "sources", "operations", "broker/1", "sql")
REST_V2 = "application/vnd.kafka.v2+json"
REPETITIONS = 3


class Churn:
    def __init__(self, deployment, shop, meter):
        self._deployment, self._shop, self._meter = deployment, shop, meter
        self._numbers = count(1)
        self._week = 0
        # The amounts of this week's committed events.
        self._amounts = []
        self._pooled_session = None
        shop.admin.create_topics({EVENTS: NewTopic(1)}).all()

    def close(self):
        if self._pooled_session is not None:
            self._pooled_session.close()

    def run(self, week):
        self._week, self._amounts = week, []
        quick = {
            "node": [self.idempotent_producer, self.aborted_transaction, self.committed_transaction] * REPETITIONS,
            "registry": [self.schema] * REPETITIONS,
            "sql": [self.sql_session, self.pooled_session] * REPETITIONS + [self.subscriptions],
            "console": [self.console_pages],
        }
        for process, operations in quick.items():
            self._measure(operations, process)
        self._measure([self.consumer_groups, self.topic], "node")
        self._measure([self.scrapes], "")
        # These mostly wait. They run concurrently, so each is charged only for the service that it uses.
        lanes = {
            "sql": [self.database_view, self.topic_view],
            "connect": [self.source_connector, self.sink_connector],
            "rest": [self.rest_consumer],
        }
        with ThreadPoolExecutor(len(lanes) + 1) as pool:
            futures = [pool.submit(self._measure, operations, service) for service, operations in lanes.items()]
            futures.append(pool.submit(self.share_group))
        for future in futures:
            future.result()

    def _measure(self, operations, process):
        for operation in operations:
            with self._meter.operation(operation.__name__.replace("_", " "), process):
                operation()

    def _new_name(self, prefix):
        return f"{prefix}_{next(self._numbers)}"

    def _client(self, settings=()):
        return self._deployment.client | {"client.id": self._new_name("client")} | dict(settings)

    def _send_event(self, producer):
        amount = next(self._numbers)
        producer.send(EVENTS, json.dumps({"week": self._week, "amount": amount}))
        producer.flush()
        return amount

    def _expect_events(self, read, what):
        """`read` returns the next values of the topic."""
        amounts = []

        def read_amounts():
            while len(amounts) < len(self._amounts) and (values := read()):
                amounts.extend(self._amounts_of_this_week(values))
            return sorted(amounts)

        self._deployment.wait_for_value(read_amounts, self._amounts, what)

    def _amounts_of_this_week(self, values):
        return [event["amount"] for event in map(json.loads, values) if event["week"] == self._week]

    # Kafka clients

    def idempotent_producer(self):
        with Producer(None, self._client()) as producer:
            self._amounts.append(self._send_event(producer))

    def aborted_transaction(self):
        with Producer(None, self._client(), transactional_id=self._new_name("abandoned")) as producer:
            producer.begin_transaction()
            self._send_event(producer)
            producer.abort_transaction()

    def committed_transaction(self):
        with Producer(None, self._client(), transactional_id=self._new_name("abandoned")) as producer, producer.transaction():
            self._amounts.append(self._send_event(producer))

    def consumer_groups(self):
        for protocol in ("classic", "consumer"):
            settings = {"group.protocol": protocol, "auto.offset.reset": "earliest", "isolation.level": "read_committed"}
            with Consumer(None, self._client(settings), group_id=self._new_name("abandoned")) as consumer:
                consumer.subscribe(EVENTS)
                self._expect_events(lambda consumer=consumer: consumer.get_values(timeout_s=1), f"a {protocol} group's input")
                consumer.commit()

    def share_group(self):
        """A share group never expires, so its user deletes it."""
        admin, group_id = self._shop.admin, self._new_name("shared")
        resource = Resource(ResourceType.GROUP, group_id)
        settings = {"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed"}
        admin.settings.alter({resource: settings}).all()
        with ShareConsumer(None, self._client(), group_id=group_id) as consumer:
            consumer.subscribe(EVENTS)
            self._expect_events(lambda: [record.value for record in consumer.poll(timeout_s=1)], "a share group's input")
        admin.delete_groups([group_id]).all()
        admin.settings.alter({resource: dict.fromkeys(settings)}).all()

    def topic(self):
        admin, name = self._shop.admin, self._new_name("scratch")
        admin.create_topics({name: NewTopic(3)}).all()
        with Producer(None, self._client()) as producer:
            producer.send(name, "x")
            producer.flush()
        admin.alter_topic_settings([name], {"retention.ms": 100_000}).all()
        self._deployment.request("POST", "rest", f"/topics/{name}", json={"week": self._week})
        admin.delete_topics([name]).all()

    # The registry, the REST proxy and the console

    def schema(self):
        request = self._deployment.request
        subject = f"/subjects/{self._new_name('subject')}"
        schema = {"type": "record", "name": "Event", "fields": [{"name": self._new_name("field"), "type": "int"}]}
        schema_id = request("POST", "registry", f"{subject}/versions", json={"schema": json.dumps(schema)}).json()["id"]
        assert json.loads(request("GET", "registry", f"/schemas/ids/{schema_id}").json()["schema"]) == schema
        request("DELETE", "registry", subject)
        request("DELETE", "registry", f"{subject}?permanent=true")

    def rest_consumer(self):
        request, group = self._deployment.request, f"/consumers/{self._new_name('abandoned')}"
        instance, headers = f"{group}/instances/reader", {"Content-Type": REST_V2}
        settings = {"name": "reader", "format": "json", "auto.offset.reset": "earliest"}
        request("POST", "rest", group, json=settings, headers=headers)
        request("POST", "rest", f"{instance}/subscription", json={"topics": [EVENTS]}, headers=headers)

        def read():
            records = request("GET", "rest", f"{instance}/records?timeout=500", headers={"Accept": "application/vnd.kafka.json.v2+json"})
            return [json.dumps(record["value"]) for record in records.json()]

        self._expect_events(read, "a REST consumer's input")
        # An abandoned instance would end after five real minutes, which are most of a simulated year.
        request("DELETE", "rest", instance)

    def console_pages(self):
        deployment = self._deployment
        if deployment.is_secured:
            deployment.http.cookies.clear()
            form = deployment.http.get(deployment.url("console", "/c/local/")).text
            token = re.search(r'"csrf-token" content="(\w+)"', form)[1]
            fields = list(zip(("user", "password"), deployment.login, strict=True))
            deployment.request("POST", "console", "/c/local/sign-in", json=fields, headers={"x-csrf-token": token})
        for page in PAGES:
            deployment.request("GET", "console", f"/c/local/{page}")

    def scrapes(self):
        ports = {name: name for name in SERVICES if name != "console"} | {node: f"{node}-metrics" for node in self._deployment.nodes}
        for name, port in ports.items():
            lines = self._deployment.request("GET", port, "/metrics").text.splitlines()
            self._meter.note("metric series", name, sum(not line.startswith("#") for line in lines))

    # SQL

    def sql_session(self):
        """Every statement has a new text, so no cache of plans has it."""
        order, (_, cents) = max(self._shop.ledger.orders.items())
        assert self._deployment.sql(f"SELECT cents AS {self._new_name('c')} FROM shop.orders WHERE id = {order}") == [(cents,)]

    def pooled_session(self):
        if self._pooled_session is None or self._pooled_session.closed:
            self._pooled_session = self._deployment.sql_session()
        for country, row in self._shop.ledger.revenue().items():
            statement = f"SELECT cents AS {self._new_name('c')} FROM revenue WHERE country = %s"
            assert self._pooled_session.execute(statement, [country], prepare=True).fetchall() == [row]

    def subscriptions(self):
        deployment, ledger = self._deployment, self._shop.ledger
        for name, expected in (("revenue", ledger.revenue()), ("shop.orders", ledger.orders)):
            with deployment.http.stream("GET", deployment.url("sql", f"/subscribe/{name}")) as response:
                changes = _first_snapshot(response.raise_for_status().iter_lines())
            assert by_key([list(change["new"].values()) for change in changes]) == expected, f"the snapshot of {name} is wrong"

    def database_view(self):
        self._view("SELECT customer, sum(cents) AS cents FROM shop.orders GROUP BY customer", self._shop.ledger.revenue_by_customer())

    def topic_view(self):
        query = f"SELECT week, sum(amount) AS amount FROM {EVENTS} WHERE week = {self._week} GROUP BY week"
        self._view(query, {self._week: (sum(self._amounts),)})

    def _view(self, query, expected):
        sql, name = self._deployment.sql, self._new_name("view")
        sql(f"CREATE MATERIALIZED VIEW {name} AS {query}")
        self._deployment.wait_for_value(lambda: by_key(sql(f"SELECT * FROM {name}")), expected, query)
        sql(f"DROP MATERIALIZED VIEW IF EXISTS {name}")

    # Connect

    def source_connector(self):
        path, topic = self._deployment.directory / "lines.txt", self._new_name("lines")
        path.write_text(f"week {self._week}\n")
        self._shop.admin.create_topics({topic: NewTopic(1)}).all()
        with Consumer(None, self._client({"auto.offset.reset": "earliest"})) as consumer:
            consumer.assign([TopicPartition(topic, 0)])
            config = {"connector.class": "FileStreamSource", "file": str(path), "topic": topic}
            self._connector(config, lambda: consumer.get_values(timeout_s=1), [f"week {self._week}".encode()])
        self._shop.admin.delete_topics([topic]).all()

    def sink_connector(self):
        path = self._deployment.directory / "events.txt"
        path.write_text("")
        config = {"connector.class": "FileStreamSink", "file": str(path), "topics": EVENTS}
        config["consumer.override.isolation.level"] = "read_committed"
        self._connector(config, lambda: self._amounts_of_this_week(path.read_text().split("\n")[:-1]), self._amounts)

    def _connector(self, config, read, expected):
        deployment, name = self._deployment, self._new_name("connector")
        converters = dict.fromkeys(("key.converter", "value.converter"), "StringConverter")
        deployment.request("POST", "connect", "/connectors", json={"name": name, "config": config | converters})
        deployment.wait_for_value(read, expected, f"the output of {config['connector.class']}")
        deployment.request("DELETE", "connect", f"/connectors/{name}")


def _first_snapshot(lines):
    for line in lines:
        assert line != "event: failure", next(lines)
        if line == "event: snapshot":
            data = [field.removeprefix("data:") for field in takewhile(bool, lines) if field.startswith("data:")]
            return json.loads("".join(data))["changes"]
    raise AssertionError("the subscription ended without a snapshot")
