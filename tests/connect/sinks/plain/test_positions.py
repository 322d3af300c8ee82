"""A sink's stored position prevents repeats, and never makes it skip a record."""

import re
import shlex
import subprocess
import sys
import time
from itertools import count

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client import OffsetAndMetadata
from odradek.client.blocking import Admin, Consumer, Producer
from odradek.client.history.core.position import LogPosition
from odradek.connect.connectors.clickhouse_positions import Insert, note_of
from odradek.connect.connectors.clickhouse_writer import literal
from odradek.connect.connectors.http_server import HttpServer, Response
from odradek.connect.core.configs import connector_record
from odradek.connect.core.sink_runs import committed_run, run_metadata, without_run
from odradek.connect.plugin.positions import TargetPosition
from odradek.connect.tasks.uncommitted_letters import ID_HEADER
from tests.connect.sinks.plain.targets import POSITIONS, TARGETS, Servers
from tests.connect.worker_server import WorkerServer
from tests.support.polling import eventually, wait_until

NAMES = (f"t{number}" for number in count())
slow = pytest.mark.slow


def kinds(quick, slower=""):
    return pytest.mark.parametrize("sink", [*quick.split(), *(pytest.param(kind, marks=slow) for kind in slower.split())], indirect=True)


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    with Servers(tmp_path_factory.mktemp("targets")) as started:
        yield started


@pytest.fixture(scope="module")
def worker(broker):
    with WorkerServer(broker.bootstrap) as running:
        yield running


class Sink:
    def __init__(self, kafka, worker, target):
        self.kafka, self.worker, self.target, self.name = kafka, worker, target, target.name
        self.partition, self.group = TopicPartition(self.name, 0), f"connect-{self.name}"
        self.topic = kafka.create_topic(self.name)

    def put(self, settings=None):
        return self.worker(f"PUT /connectors/{self.name}/config", {"topics": self.name, **self.target.config, **(settings or {})})

    def create(self, settings=None):
        status, body = self.put(settings)
        assert status in (200, 201), body

    def send(self, *numbers):
        with Producer(self.kafka.bootstrap, {"linger.ms": "100"}) as producer:
            for number in numbers:
                producer.send(self.name, f'{{"id": {number}}}'.encode(), key=str(number).encode())

    def committed(self):
        with Admin(self.kafka.bootstrap) as admin:
            return admin.committed_offsets([self.group]).single().get(self.partition)

    def numbers_at(self, offset):
        wait_until(self.committed, f"the offset {offset}", accept=lambda committed: committed and committed.offset == offset)
        return sorted(self.target.numbers())

    def stop(self):
        self.worker(f"PUT /connectors/{self.name}/stop")
        self.worker.wait_for(self.name, "STOPPED")
        self.await_empty_group()

    def await_empty_group(self):
        with Admin(self.kafka.bootstrap) as admin:
            wait_until(lambda: not admin.describe_groups([self.group]).single().members)

    def resume(self):
        self.worker(f"PUT /connectors/{self.name}/resume")

    def commit(self, offset, metadata):
        with Consumer(self.kafka.bootstrap, {"group.id": self.group}) as consumer:
            consumer.assign([self.partition])
            consumer.commit({self.partition: OffsetAndMetadata(offset, metadata)})

    def write_and_lose_the_commit(self):
        """The state after a crash: the target has 0 to 4, and the group has 2."""
        self.send(0, 1)
        self.numbers_at(2)
        earlier = self.committed()
        self.send(2, 3, 4)
        self.numbers_at(5)
        self.stop()
        metadata = earlier.metadata
        if (run := committed_run(self.committed().metadata, 5)) and run.end:
            # A batch's range is committed before it is sent.
            metadata = without_run(metadata) + run_metadata(run, self.name, 2)
        self.commit(2, metadata)

    def failure(self):
        self.worker.wait_for(self.name, "RUNNING", "FAILED")
        return self.worker(f"GET /connectors/{self.name}/status")[1]["tasks"][0]["trace"]

    def run(self, command):
        words = shlex.split(command)
        where = ["--url", self.worker.url] if words[1] == "connect" else ["-b", self.kafka.bootstrap]
        subprocess.run([sys.executable, "-m", *words, *where, "--yes"], check=True, stdin=subprocess.DEVNULL)


@pytest.fixture
def sink(request, broker, worker, servers):
    if reason := TARGETS[request.param].missing_reason():
        pytest.skip(reason)
    made = Sink(broker, worker, TARGETS[request.param](servers, next(NAMES)))
    yield made
    worker(f"DELETE /connectors/{made.name}")


@kinds(
    "postgres redis file http_batches", "redis_cluster s3_timed postgres18 mariadb mysql sqlite debezium clickhouse http confluent_batches"
)
def test_a_crash_before_the_commit_repeats_nothing(sink):
    sink.create({"consumer.override.max.poll.records": "3"})
    sink.write_and_lose_the_commit()
    sink.send(5)
    # The redelivered batch arrives in other polls.
    sink.create({"consumer.override.max.poll.records": "2"})
    sink.resume()
    assert sink.numbers_at(6) == [0, 1, 2, 3, 4, 5]


@kinds("sqlite", "redis file http")
def test_a_connector_of_0_7_keeps_its_defaults_and_stores_no_position(sink):
    config = {"name": sink.name, "topics": sink.name, **sink.target.config}
    with Producer(sink.kafka.bootstrap) as producer:
        key, value = connector_record(sink.name, config, defaults_revision=1)
        producer.send("connect-configs", value, key=key)
    sink.write_and_lose_the_commit()
    sink.create()
    sink.resume()
    assert sink.numbers_at(5) == [0, 1, 2, 2, 3, 3, 4, 4]
    assert " run" not in sink.committed().metadata


@kinds("sqlite", "redis file clickhouse http")
@pytest.mark.parametrize("how", ["reset", *(pytest.param(how, marks=slow) for how in ("alter", "another tool", "recreated connector"))])
def test_an_operator_who_rewinds_the_sink_gets_the_records_again(sink, how):
    sink.create()
    sink.send(0, 1)
    sink.numbers_at(2)
    sink.stop()
    if how == "reset":
        assert sink.worker(f"DELETE /connectors/{sink.name}/offsets")[0] == 200
    elif how == "alter":
        offsets = [{"partition": {"kafka_topic": sink.name, "kafka_partition": 0}, "offset": {"kafka_offset": 0}}]
        assert sink.worker(f"PATCH /connectors/{sink.name}/offsets", {"offsets": offsets})[0] == 200
    elif how == "another tool":
        sink.commit(0, sink.committed().metadata)
    else:
        sink.worker(f"DELETE /connectors/{sink.name}")
        with Admin(sink.kafka.bootstrap) as admin:
            admin.delete_groups([sink.group]).single()
        sink.create()
    sink.resume()
    assert sink.numbers_at(2) == [0, 0, 1, 1]


@kinds("", "sqlite")
def test_a_recreated_connector_continues_the_run_of_its_group(sink):
    sink.create()
    sink.write_and_lose_the_commit()
    sink.worker(f"DELETE /connectors/{sink.name}")
    sink.create()
    assert sink.numbers_at(5) == [0, 1, 2, 3, 4]


@kinds("sqlite", "redis file clickhouse http search_events")
@pytest.mark.parametrize("is_running", [False, pytest.param(True, marks=slow)])
def test_the_records_of_a_recreated_topic_are_written(sink, is_running):
    sink.create()
    sink.send(0, 1, 2)
    sink.numbers_at(3)
    if not is_running:
        sink.stop()
    with Admin(sink.kafka.bootstrap) as admin:
        admin.delete_topics([sink.name]).single()
    sink.kafka.create_topic(sink.name)
    sink.send(0, 7)
    sink.resume()
    assert sink.numbers_at(2) == [0, 0, 1, 2, 7]


@kinds("sqlite")
def test_a_position_in_another_history_of_the_log_skips_nothing(sink):
    """Kafka was restored to the offset 2, and has got other records since."""
    sink.create()
    sink.write_and_lose_the_commit()
    ((history,),) = sink.target.sql(f"SELECT log_history FROM {POSITIONS}")
    position = LogPosition.parse(5, history)
    lost = position._replace(landmarks=tuple(mark._replace(crc=0) if mark.end > 2 else mark for mark in position.landmarks))
    sink.target.sql(f"UPDATE {POSITIONS} SET log_history = '{lost.history}'")
    sink.resume()
    assert sink.numbers_at(5) == [0, 1, 2, 2, 3, 3, 4, 4]


@kinds("sqlite", "postgres redis")
@pytest.mark.parametrize("is_running", [pytest.param(False, marks=slow), True])
def test_a_restored_target_gets_what_it_has_lost(sink, is_running):
    sink.create()
    sink.send(0, 1)
    sink.numbers_at(2)
    sink.target.back_up()
    sink.send(2, 3)
    sink.numbers_at(4)
    if not is_running:
        sink.stop()
    sink.target.restore()
    sink.resume()
    eventually(lambda: sorted(sink.target.numbers()), [0, 1, 2, 3])


@kinds("", "sqlite redis clickhouse")
@pytest.mark.parametrize(("remedy", "numbers"), [(0, [0, 0, 1, 1, 2]), (1, [0, 1, 2])])
def test_a_sink_whose_target_has_lost_its_position_fails_until_a_remedy_is_followed(sink, remedy, numbers):
    sink.create()
    sink.send(0, 1)
    sink.numbers_at(2)
    sink.target.lose_positions()
    commands = re.findall(r"`(odradek [^`]*)`", sink.failure())
    sink.send(2)
    sink.stop()
    sink.run(commands[remedy])
    sink.resume()
    assert sink.numbers_at(3) == numbers


@kinds("", "redis redis_cluster s3 s3_timed search")
@pytest.mark.parametrize("is_running", [False, True])
def test_a_sink_whose_target_was_emptied_fails_until_its_offsets_are_reset(sink, is_running):
    sink.create()
    sink.send(*range(5))
    sink.numbers_at(5)
    if not is_running:
        sink.stop()
    sink.target.empty()
    sink.resume()
    reset, _ = re.findall(r"`(odradek [^`]*)`", sink.failure().partition("\n")[0])
    sink.stop()
    sink.run(reset)
    sink.resume()
    assert sink.numbers_at(5) == list(range(5))


@kinds("file", "s3 search")
def test_a_sink_that_cannot_tell_what_its_restored_target_lacks_fails_until_a_remedy_is_followed(sink):
    sink.create()
    sink.send(*range(5))
    sink.numbers_at(5)
    sink.target.back_up()
    sink.send(*range(5, 10))
    sink.numbers_at(10)
    sink.target.restore()
    finding = sink.failure().partition("\n")[0]
    assert re.search("restored|emptied", finding)
    sink.stop()
    sink.run(re.findall(r"`(odradek [^`]*)`", finding)[1])
    sink.send(*range(10, 15))
    sink.resume()
    assert sink.numbers_at(15) == [*range(5), *range(10, 15)]


@kinds("", "redis_cluster")
def test_a_stream_in_another_slot_than_its_offsets_fails_with_the_key_that_joins_them(sink):
    route = {"transforms": "r", "transforms.r.type": "RegexRouter", "transforms.r.regex": ".*", "transforms.r.replacement": "other"}
    sink.create(route)
    sink.send(0)
    key = re.search(r"as in (\S+)\. ", sink.failure())[1]
    sink.create(route | {"redis.key": key})
    eventually(lambda: sink.target.client.xlen(key.replace("${topic}", "other")), 1)


@kinds("", "clickhouse")
@pytest.mark.parametrize("is_inserted", [False, True])
def test_an_insert_that_clickhouse_may_have_forgotten_fails_until_a_remedy_is_followed(sink, is_inserted):
    sink.target.sql(f"ALTER TABLE {sink.name} MODIFY SETTING non_replicated_deduplication_window = 5")
    sink.create()
    sink.write_and_lose_the_commit()
    # The state after a crash during the insert of 2 to 4.
    is_own = f"startsWith(key, '{sink.name}-')"
    state = sink.target.sql(f"SELECT state FROM odradek_connect_state FINAL WHERE {is_own} FORMAT TSVRaw")
    note = note_of({sink.name: Insert(2, 4, "token", int(time.time()), block_count=2)})
    started = literal(TargetPosition.parse(state)._replace(offset=2, end=5, note=note).text)
    sink.target.sql(f"ALTER TABLE odradek_connect_state UPDATE state = {started} WHERE {is_own} SETTINGS mutations_sync = 1")
    if not is_inserted:
        sink.target.sql(f"ALTER TABLE {sink.name} DELETE WHERE id >= 2 SETTINGS mutations_sync = 1")
    for number in range(-6, 0):
        sink.target.add(number)
    sink.resume()
    skip, repeat = re.findall(r"`(odradek [^`]*)`", sink.failure().partition("\n")[0])
    sink.stop()
    sink.run(skip if is_inserted else repeat)
    sink.send(5)
    sink.resume()
    assert sink.numbers_at(6) == list(range(-6, 6))


@kinds("", "search search_events")
@pytest.mark.parametrize("is_reset", [False, True])
def test_an_existing_connector_that_cannot_change_the_mapping_writes_a_recreated_topic(sink, is_reset, monkeypatch):
    ask = HttpServer.ask

    async def deny_mappings(server, method, path, *arguments, **options):
        return Response(403, b"", {}) if path.endswith("/_mapping") else await ask(server, method, path, *arguments, **options)

    monkeypatch.setattr(HttpServer, "ask", deny_mappings)
    sink.create({"topic.id.suffix.enabled": "false", "tasks.isolation": "thread"})
    sink.send(0, 1)
    sink.numbers_at(2)
    sink.stop()
    with Admin(sink.kafka.bootstrap) as admin:
        admin.delete_topics([sink.name]).single()
    if is_reset:
        assert sink.worker(f"DELETE /connectors/{sink.name}/offsets")[0] == 200
    sink.kafka.create_topic(sink.name).send({"id": 7}, key="1")
    sink.resume()
    assert sink.numbers_at(1) == ([0, 7] if sink.target.is_keyed else [0, 1, 7])


@kinds("file")
def test_a_redelivered_record_reaches_the_dlq_once_and_again_after_a_reset(sink):
    dlq = sink.kafka.create_topic(f"{sink.name}_dlq", partitions=2)
    settings = {
        "errors.deadletterqueue.topic.name": dlq.name,
        "value.converter": "JsonConverter",
        "value.converter.schemas.enable": "false",
    }
    for _ in range(2):
        sink.topic.send(b"not JSON")
    # The task fails after the first record's write to the DLQ, so it cannot commit that.
    sink.create(settings)
    sink.failure()
    sink.create(settings | {"errors.tolerance": "all"})
    sink.numbers_at(2)
    sink.stop()
    ids = [record.headers[ID_HEADER] for record in dlq.records(at_least=2)]
    assert len(ids) == len(set(ids)) == 2
    sink.worker(f"DELETE /connectors/{sink.name}/offsets")
    sink.resume()
    assert sorted(record.headers[ID_HEADER] for record in dlq.records(at_least=4)) == sorted(ids * 2)


@kinds("sqlite", "debezium mariadb")
def test_a_duplicate_key_in_insert_mode_fails_with_the_settings_that_update_the_row(sink):
    sink.target.sql(f"CREATE UNIQUE INDEX once ON {sink.name} (id)")
    sink.create()
    for operation in "cu":
        event = {"op": operation, "before": None, "after": {"id": 1}, "source": {"connector": "postgresql"}}
        sink.topic.send(event if sink.target.connector == "debezium-jdbc-sink" else event["after"], key={"id": 1})
    failure = sink.failure().partition("\n")[0]
    assert ("The record is an update" in failure) == (sink.target.connector == "debezium-jdbc-sink")
    sink.create(dict(re.findall(r"([\w.]+)=(upsert|record_key)", failure)))
    assert sink.numbers_at(2) == [1]


@kinds("redis_hashes", "redis_cluster_hashes")
def test_an_emptied_redis_gets_its_keys_again(sink):
    sink.create()
    sink.send(0, 1)
    sink.numbers_at(2)
    sink.target.client.flushall()
    eventually(lambda: sorted(sink.target.numbers()), [0, 1])


@kinds("", "sqlite")
def test_topics_that_are_renamed_to_one_table_have_their_own_positions(sink):
    other = sink.kafka.create_topic(f"{sink.name}_other")
    for number in (10, 11, 12):
        other.send({"id": number})
    route = {"transforms": "r", "transforms.r.type": "RegexRouter", "transforms.r.regex": ".*", "transforms.r.replacement": sink.name}
    sink.create(route | {"topics": f"{sink.name},{sink.name}_other"})
    eventually(lambda: sorted(sink.target.numbers()), [10, 11, 12])
    sink.write_and_lose_the_commit()
    sink.resume()
    assert sink.numbers_at(5) == [0, 1, 2, 3, 4, 10, 11, 12]


@kinds("sqlite", "clickhouse")
def test_a_rejected_record_is_neither_skipped_nor_its_neighbours_repeated(sink):
    is_sqlite = "connection.url" in sink.target.config
    reject = f"CREATE TRIGGER odd BEFORE INSERT ON {sink.name} WHEN new.id = 2 BEGIN SELECT RAISE(ABORT, 'no'); END"
    sink.target.sql(reject if is_sqlite else f"ALTER TABLE {sink.name} ADD CONSTRAINT odd CHECK id != 2")
    sink.send(*range(6))
    sink.create()
    assert "Tolerance exceeded" in sink.failure()
    sink.stop()
    sink.target.sql("DROP TRIGGER odd" if is_sqlite else f"ALTER TABLE {sink.name} DROP CONSTRAINT odd")
    sink.resume()
    assert sink.numbers_at(6) == list(range(6))


@kinds("", "redis clickhouse")
def test_the_state_that_0_7_has_stored_still_prevents_repeats(sink):
    """That release has committed the offset 2, and has written up to the offset 4 before a crash."""
    is_redis = "redis.uri" in sink.target.config
    setting = "redis.multiexec" if is_redis else "exactlyOnce"
    sink.create({setting: "false"})
    sink.write_and_lose_the_commit()
    if is_redis:
        sink.target.client.set(f"odradek:connect:{sink.name}:{sink.name}:0", 5)
    else:
        columns = "key String, minOffset Int64, maxOffset Int64, state String, maxTimestamp Int64"
        sink.target.sql(f"CREATE TABLE former ({columns}) ENGINE = ReplacingMergeTree ORDER BY key")
        sink.target.sql(f"INSERT INTO former VALUES ('{sink.name}/{sink.name}-0', 2, 4, 'AFTER_PROCESSING', 1)")
    sink.send(5)
    sink.create({setting: "true", "zkDatabase": "former"})
    sink.resume()
    assert sink.numbers_at(6) == list(range(6))


@kinds("postgres", "mariadb mysql")
@pytest.mark.parametrize("has_table", [False, True])
def test_a_missing_permission_fails_at_create_with_the_statement_that_grants_it(sink, has_table):
    user = f"writer_{sink.name}"
    if has_table:
        sink.create()
        sink.send(0)
        sink.numbers_at(1)
    sink.target.sql(f"CREATE USER {user}", f"GRANT SELECT, INSERT ON {sink.name} TO {user}")
    settings = {"connection.url": sink.target.config["connection.url"].rpartition("=")[0] + f"={user}"}
    status, body = sink.put(settings)
    assert status == 400
    sink.target.sql(re.search("GRANT .*", body["message"])[0])
    sink.create(settings)
    sink.send(1)
    assert sink.numbers_at(1 + has_table) == [0, 1][not has_table :]


@kinds("redis")
def test_a_missing_redis_permission_fails_at_create_with_the_command_that_grants_it(sink):
    sink.target.client.execute_command("ACL", "SETUSER", "writer", "on", ">secret", f"~{sink.name}", "+xadd", "+ping")
    settings = {"redis.username": "writer", "redis.password": "secret"}
    status, body = sink.put(settings)
    assert status == 400
    sink.target.client.execute_command(*re.search("ACL SETUSER .*", body["message"])[0].split())
    sink.create(settings)
    sink.send(0)
    assert sink.numbers_at(1) == [0]


@kinds("", "clickhouse")
def test_a_table_that_cannot_drop_a_repeat_fails_at_create_with_the_statement_that_alters_it(sink):
    sink.target.sql(f"ALTER TABLE {sink.name} RESET SETTING non_replicated_deduplication_window")
    status, body = sink.put()
    assert status == 400
    sink.target.sql(re.search("ALTER TABLE .*", body["message"])[0])
    sink.create()


@kinds("upsert", "debezium_upsert redis_hashes search")
def test_a_delete_reaches_a_keyed_target_by_default(sink):
    sink.create()
    sink.send(1, 2)
    sink.topic.send(None, key="1")
    assert sink.numbers_at(3) == [2]
