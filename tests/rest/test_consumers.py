"""A consumer instance never skips or commits a record that it has not delivered."""

import pytest

from odradek.client.blocking import Producer
from odradek.rest.consume import instance as instance_module
from tests.rest.proxy import running
from tests.support.polling import wait_until


def offsets(records):
    return [one["offset"] for one in records]


def fill(proxy, topic, count):
    proxy.produce(topic, [{"value": number} for number in range(count)]).raise_for_status()


@pytest.mark.parametrize(("method", "path"), [("DELETE", ""), ("DELETE", "/subscription"), ("POST", "/offsets")])
def test_commit_covers_only_delivered_records(kafka, proxy, topic, method, path):
    fill(proxy, topic, 9)
    url = proxy.subscribe(topic)
    assert offsets(proxy.read(url, 4, max_bytes=2)) == [0, 1, 2, 3]
    assert kafka.group(topic).lag() == 7
    proxy.request(method, url + path).raise_for_status()
    assert kafka.group(topic).lag() == 5
    proxy.delete(url)


def test_undecodable_record_blocks_until_a_seek(kafka, proxy, topic):
    for value in ("1.10000000000000000001", "not JSON", "3"):
        topic.send(value)
    url = proxy.subscribe(topic)
    assert '"value":1.10000000000000000001}]' in proxy.get(f"{url}/records?timeout=60000").text
    for _ in range(2):
        assert proxy.get(f"{url}/records").json().items() >= {"error_code": 40801, "offset": 1, "field": "value"}.items()
    assert kafka.group(topic).lag() == 2
    proxy.post(f"{url}/positions", json={"offsets": [{"topic": topic, "partition": 0, "offset": 2}]})
    assert offsets(proxy.read(url)) == [2]
    proxy.delete(url)


@pytest.mark.parametrize("is_responding", [False, True])
def test_records_of_a_disconnected_read_are_delivered_again(kafka, proxy, topic, is_responding):
    with Producer(kafka.bootstrap, compression_type="lz4") as producer:
        for _ in range(9 if is_responding else 1):
            producer.send(topic, bytes(1_000_000))
    url = proxy.subscribe(topic, "binary", {"name": "one", "fetch.min.bytes": -1, "consumer.request.timeout.ms": 60_000})
    instance = proxy.callers.open[None].instances[topic, "one"]
    with proxy.raw(f"GET /consumers/{topic}/instances/one/records HTTP/1.1\nHost: localhost\n\n") as connection:
        wait_until(lambda: connection.recv(1) if is_responding else any(proxy.run(instance.consumer.positions).values()))
    assert offsets(proxy.read(url, max_bytes=1)) == [0]
    proxy.delete(url)


def test_idle_instance_expires_without_committing_its_last_response(kafka, topic):
    with running(kafka.bootstrap, {"max.consumers": "1"}) as proxy:
        fill(proxy, topic, 2)
        url = proxy.subscribe(topic)
        proxy.read(url, 2, max_bytes=1)
        assert proxy.post("/consumers/other").status_code == proxy.get(f"/topics/{topic}/events").status_code == 429
        proxy.shift_s += 301
        proxy.run(proxy.callers.expire)
        assert proxy.get(f"{url}/records").json()["error_code"] == 40403
        assert offsets(proxy.read(proxy.subscribe(topic))) == [1]


def test_rebalance_hands_over_pending_records(kafka, proxy):
    topic = kafka.create_topic(partitions=2)
    proxy.produce(topic, [{"value": number, "partition": number % 2} for number in range(60)])
    urls = [proxy.subscribe(topic)]
    records = proxy.read(urls[0], max_bytes=1)
    urls.append(proxy.subscribe(topic))

    def read_both():
        for url in urls:
            is_shared = proxy.get(f"{urls[1]}/assignments").json()["partitions"]
            records.extend(proxy.get(f"{url}/records?timeout=50&max_bytes={999 if is_shared else 1}").json())
        return is_shared and {one["value"] for one in records} == set(range(60))

    wait_until(read_both)
    assert len(records) <= 61
    for url in urls:
        proxy.delete(url)


def test_crashed_client_delays_only_its_own_partitions(kafka, monkeypatch):
    monkeypatch.setattr(instance_module, "REBALANCE_CHECK_S", 0.05)
    topic = kafka.create_topic(partitions=2)
    with running(kafka.bootstrap, {"consumer.heartbeat.interval.ms": "100"}) as proxy:
        proxy.produce(topic, [{"value": number, "partition": number} for number in range(2)])
        crashed = proxy.subscribe(topic, settings={"fetch.min.bytes": 2, "consumer.request.timeout.ms": 60_000})
        assert len(proxy.read(crashed, 2)) == 2
        proxy.shift_s += instance_module.REBALANCE_GRACE_S

        # The crashed client never confirmed its response, so that is delivered again.
        replacement = proxy.subscribe(topic)
        (record,) = proxy.read(replacement)
        assert record["offset"] == 0

        # A client that was only slow continues with its remaining partition.
        assert [(other["partition"], other["offset"]) for other in proxy.read(crashed)] == [(1 - record["partition"], 0)]


def test_manual_assignment_seeks_and_commits(proxy, topic):
    for second in range(3):
        topic.send("1", timestamp_ms=second * 1_000)
    given, partition = {"name": "a/b", "auto.commit.enable": "false", "fetch.min.bytes": "1"}, {"topic": topic, "partition": 0}
    url, partitions = proxy.post(f"/consumers/{topic}", json=given).json()["base_uri"], {"partitions": [partition]}
    failures = [
        proxy.post(f"/consumers/{topic}", json=given),
        proxy.post(f"/consumers/{topic}", json={"auto.offset.reset": "first"}),
        proxy.post(f"{url}/positions/end", json=partitions),
        proxy.post(f"{url}/subscription", json={"topic_pattern": "("}),
        proxy.get(f"{url}/records", headers={"accept": "application/vnd.kafka.avro.v2+json"}),
    ]
    assert [one.json()["error_code"] for one in failures] == [40902, 42204, 40903, 422, 40601]
    proxy.post(f"{url}/assignments", json=partitions)
    proxy.post(f"{url}/positions/beginning", json=partitions)
    assert offsets(proxy.read(url, max_bytes=1)) == [0]
    proxy.post(f"{url}/positions", json={"timestamps": [partition | {"timestamp": "1970-01-01T00:00:02Z"}]})
    assert offsets(proxy.read(url)) == [2]
    assert proxy.request("GET", f"{url}/offsets", json=partitions).json() == {"offsets": []}
    proxy.post(f"{url}/offsets", json={"offsets": [partition | {"offset": 1, "metadata": "m"}]})
    assert proxy.request("GET", f"{url}/offsets", json=partitions).json() == {"offsets": [partition | {"offset": 2, "metadata": "m"}]}
    proxy.delete(url)


def test_pattern_picks_up_a_new_topic(proxy, topic):
    url = proxy.subscribe(topic)
    proxy.post(f"{url}/subscription", json={"topic_pattern": "later-.*"})
    assert proxy.get(f"{url}/records?timeout=100").json() == []
    fill(proxy, "later-1", 1)
    proxy.shift_s += 6
    assert proxy.read(url)[0]["topic"] == "later-1"
