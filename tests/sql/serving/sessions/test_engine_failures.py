"""Servers and the broker are killed under an exactly-once query. ODRADEK_SQL_KILLS sets the number of rounds."""

import os
import random
from collections import Counter
from contextlib import ExitStack

import pytest

from odradek.client.blocking import Producer
from odradek.sql import connect
from odradek.testing.topics import Topic
from tests.sampling import random_seed
from tests.support.odradek_node import OdradekNode, free_port
from tests.support.polling import eventually
from tests.support.sql_server import BROKER_SETTINGS, FAST, ServerProcess

SETTINGS = {**FAST, "processing.guarantee": "exactly_once_v2", "session.timeout.ms": "10000", "transaction.timeout.ms": "10000"}
PIPELINE = """
CREATE STREAM events (id INT, word STRING) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON', PARTITIONS=4);
CREATE TABLE counts AS SELECT word, COUNT(*) AS n FROM events GROUP BY word;
"""


@pytest.mark.always
def test_counts_are_exact_after_servers_and_the_broker_were_killed(tmp_path):
    seed = random_seed()
    print("seed", seed)
    rng, expected = random.Random(seed), Counter()
    with ExitStack() as stack:
        node = OdradekNode(tmp_path / "node", BROKER_SETTINGS, port=free_port())
        node.start()
        stack.callback(node.kill)

        def start(number):
            return stack.enter_context(ServerProcess(node.bootstrap, tmp_path / f"state{number}", SETTINGS))

        def produce():
            words = [f"w{rng.randrange(20)}" for _ in range(1_000)]
            with Producer(node.bootstrap) as producer:
                producer.send_many("events", [f'{{"word": "{word}"}}' for word in words])
            expected.update(words)

        def counts(server):
            return dict(connect(server.url).execute("SELECT * FROM counts"))

        def committed():
            updates = {}
            for record in Topic("COUNTS", lambda: [node.bootstrap]).records():
                updates.setdefault(record.key.decode(), []).append(record.json()["N"])
            assert all(counts == sorted(set(counts)) for counts in updates.values()), "an update was repeated"
            return {word: counts[-1] for word, counts in updates.items()}

        servers = [start(0), start(1)]
        connect(servers[0].url).execute(PIPELINE)
        produce()
        eventually(lambda: connect(servers[0].url).execute("SHOW QUERIES").entity["queries"][0]["statusCount"], {"RUNNING": 2})
        # A store includes uncommitted updates, which an aborted transaction would roll back between two queries.
        eventually(committed, expected)
        for server in servers:
            eventually(lambda server=server: counts(server), expected)
            for word, count in expected.items():
                assert connect(server.url).execute(f"SELECT n FROM counts WHERE word = '{word}'").fetchall() == [(count,)]

        for round_number in range(int(os.environ.get("ODRADEK_SQL_KILLS", "1"))):
            victim = rng.randrange(2)
            if round_number:
                servers = [server if server.process.poll() is None else start(number) for number, server in enumerate(servers)]
            produce()
            servers[victim].kill()
            produce()
            eventually(lambda victim=victim, servers=servers: counts(servers[1 - victim]), expected)
            produce()
            node.kill()
            node.start()
        produce()
        eventually(lambda: counts(servers[1 - victim]), expected, timeout_s=90)
        eventually(committed, expected)
