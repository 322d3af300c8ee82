"""Moves a connector from Debezium to Odradek and back while two sessions write, and checks that no row is missing or read again."""

import argparse
import json
import tempfile
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import count

from odradek.testing import Kafka
from tests.connect.differential.servers import DATABASES, Worker, wait

OWNERS = ("debezium", "odradek", "debezium")


def write(server, numbers, written, stop):
    """The transactions of the two sessions overlap."""
    sleep = "SELECT pg_sleep(0.1)" if server.name == "postgres" else "DO SLEEP(0.1)"
    while not stop.is_set():
        ids = [next(numbers) for _ in range(3)]
        server.run(["BEGIN", *(sql for one in ids for sql in (f"INSERT INTO items VALUES ({one}, 'x')", sleep)), "COMMIT"], "shop")
        written.extend(ids)


def wait_for_row(worker, topic, number):
    key = f'"id":{number}}}'.encode()
    wait(lambda: worker.check_tasks() or any(key in one.key for one in topic.records()), f"row {number} from {worker.kind}")


def take_over(database):
    numbers, written, stop = count(2), [1], threading.Event()
    with tempfile.TemporaryDirectory() as directory, Kafka() as kafka, DATABASES[database]() as server, ThreadPoolExecutor() as pool:
        server.run(["CREATE DATABASE shop"])
        server.run(["CREATE TABLE items (id serial, kind char(1), PRIMARY KEY (kind, id))", "INSERT INTO items VALUES (1, 'x')"], "shop")
        topic = kafka.create_topic(server.topic("shop", "items"))
        try:
            for turn, owner in enumerate(OWNERS):
                with Worker(owner, kafka.bootstrap, directory) as worker:
                    if turn == 0:
                        worker.request("PUT", "/connectors/shop/config", server.connector("shop", "shared") | {"max.batch.size": "2"})
                        wait_for_row(worker, topic, 1)
                        writers = [pool.submit(write, server, numbers, written, stop) for _ in range(2)]
                    wanted = len(written) + 30
                    wait_for_row(worker, topic, wait(lambda wanted=wanted: written[wanted:], "the writers")[0])
                    if turn == len(OWNERS) - 1:
                        stop.set()
                        for writer in writers:
                            writer.result()
                        written.append(next(numbers))
                        server.run([f"INSERT INTO items VALUES ({written[-1]}, 'x')"], "shop")
                        wait_for_row(worker, topic, written[-1])
                    worker.stop()
        finally:
            stop.set()
        records = topic.records()
    events = [json.loads(one.value)["payload"] for one in records]
    assert {one["after"]["id"] for one in events} == set(written)
    assert Counter(one["op"] for one in events)["r"] == 1
    assert len({one.key.rstrip(b"0123456789}") for one in records}) == 1
    assert len({one.headers["__debezium.context.runId"] for one in records}) >= len(OWNERS)
    print(f"{database}: {len(written)} rows, none missing, {len(records) - len(written)} repeated, one snapshot")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("database", choices=DATABASES)
    take_over(parser.parse_args().database)
