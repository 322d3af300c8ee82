"""The equivalents of Google Pub/Sub's subscription features. docs/comparison.md describes the differences."""

import json
import threading
import time
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer

from harness import SHOPS, START_MS, check, cluster, orders, wait_until

from odradek.client import AcknowledgeType
from odradek.client.blocking import ShareConsumer

ORDERS = orders(0, 9)


def ids(lines):
    return [json.loads(line)["id"] for line in lines.splitlines()]


def acknowledgement_retry_and_dead_letters(kafka):
    """Order 1 fails once, order 2 always fails, and order 3 is rejected."""
    kafka.run("topic", "create", "dlq.orders", "--partitions", 1, "--set", "errors.deadletterqueue.group.enable=true")
    settings = (
        "share.redelivery.backoff.ms=500",
        "share.delivery.count.limit=3",
        "errors.deadletterqueue.topic.name=dlq.orders",
        "errors.deadletterqueue.copy.record.enable=true",
    )
    kafka.run("config", "alter", "group", "workers", "--yes", *(word for setting in settings for word in ("--set", setting)))
    times = {order["id"]: [] for order in ORDERS}
    with ShareConsumer(kafka.bootstrap, {"group.id": "workers"}) as consumer, kafka.reader("dlq.orders") as dead_letters:
        consumer.subscribe("orders")

        def work():
            for record in consumer.poll(10, timeout_s=0.2):
                number = json.loads(record.value)["id"]
                times[number].append(time.monotonic())
                if number == 2 or (number == 1 and record.delivery_count == 1):
                    consumer.acknowledge(record, AcknowledgeType.RELEASE)
                else:
                    consumer.acknowledge(record, AcknowledgeType.REJECT if number == 3 else AcknowledgeType.ACCEPT)
            return len(dead_letters()) >= 2 and all(times.values()) and len(times[1]) > 1

        wait_until("two dead-letter records", work)
        check("only released records are delivered again", [len(one) for one in times.values()], [1, 2, 3, 1, 1, 1, 1, 1, 1])
        first, second, third = times[2]
        check("the backoff doubles", (second - first >= 0.5, third - second >= 1.0), (True, True))
        check("failed and rejected records reach the DLQ", sorted(json.loads(one.value)["id"] for one in dead_letters()), [2, 3])


def filtered_push(kafka):
    """A connector posts Berlin's orders to an endpoint that fails its first request."""
    requests = []

    class Endpoint(BaseHTTPRequestHandler):
        def do_POST(self):
            requests.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["id"])
            self.send_response(503 if len(requests) == 1 else 204)
            self.end_headers()

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Endpoint) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        connector = {
            "connector.class": "io.aiven.kafka.connect.http.HttpSinkConnector",
            "topics": "orders",
            "http.url": f"http://127.0.0.1:{server.server_port}/orders",
            "max.retries": "5",
            "retry.backoff.ms": "200",
            "transforms": "berlin",
            "transforms.berlin.type": "io.confluent.connect.transforms.Filter$Value",
            "transforms.berlin.filter.condition": "$[?(@.shop == 'berlin')]",
            "transforms.berlin.filter.type": "include",
        }
        kafka.create_connector("push", connector)
        wait_until("the pushed orders", lambda: len(requests) >= 4)
        server.shutdown()
    check("matching records are pushed in order, with a retry", requests, [0, 0, 3, 6])


def filtered_pull(kafka):
    check("a consumer filters records", ids(kafka.run("consume", "orders", "-e", "--where", 'value.shop == "lagos"')), [1, 4, 7])


def ordering_keys(kafka):
    consumed = ids(kafka.run("consume", "orders", "-g", "billing", "--from", "beginning", "-n", len(ORDERS)))
    by_key = [[number for number in consumed if ORDERS[number]["shop"] == shop] for shop in SHOPS]
    check("records with the same key stay in order", by_key, [[0, 3, 6], [1, 4, 7], [2, 5, 8]])


def replay(kafka):
    """Both groups have finished the topic, and are set back to the time of order 5."""
    start = datetime.fromtimestamp(START_MS // 1000 + 5, UTC).isoformat()
    for group, option in (("billing", "-g"), ("workers", "--share")):
        kafka.run("group", "reset-offsets", group, "--topic", "orders", "--to-datetime", start, "--yes")
        check(f"the group {group} replays from a time", sorted(ids(kafka.run("consume", "orders", option, group, "-n", 4))), [5, 6, 7, 8])


with cluster("--connect-port", "0") as kafka:
    kafka.run("topic", "create", "orders", "--partitions", 3)
    kafka.produce("orders", ORDERS)
    for example in (acknowledgement_retry_and_dead_letters, filtered_push, filtered_pull, ordering_keys, replay):
        example(kafka)
