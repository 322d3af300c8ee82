"""What consumers at the end of many logs cost."""

from odradek.storage.files.last_writes import LOGS_MAX, WRITE_BYTES_MAX, LastWrites
from tests.broker.fetch.reader import Reader, at, by_name, values_of
from tests.broker.produce.bench import PLAIN, batch, run, send


def produce(bench, *parts):
    send(bench.connect(), [(topic, batch(value)) for topic, value in parts])
    bench.turn.end()


def fetched(reader):
    return [values_of(partition) for topic in reader.response.responses for partition in topic.partitions]


def test_waiting_fetch_gets_all_partitions_of_a_turn():
    async def scenario(bench):
        bench.node.create_topic("other")
        reader = Reader(bench.node, 12)
        reader.fetch(by_name(PLAIN, at(0)), by_name("other", at(0)), wait_ms=500)
        produce(bench, (PLAIN, b"one"), ("other", b"two"))
        assert fetched(reader) == [[b"one"], [b"two"]]

    run(scenario)


def test_latest_write_comes_from_memory_and_never_outlives_a_truncation():
    async def scenario(bench):
        reader, log = Reader(bench.node, 12), bench.node.partition(PLAIN).log

        def follow(offset, value):
            produce(bench, (PLAIN, value))
            reader.fetch(by_name(PLAIN, at(offset)))
            assert fetched(reader) == [[value]]
            stored = log.read(offset, 1 << 20).read()
            return log.tail.last_write_from(offset, len(stored)) == stored

        assert [follow(0, b"one"), follow(1, b"two")] == [False, True]
        size = log.read(1, 1 << 20).size
        log.truncate_to(1)
        assert log.tail.last_write_from(1, size) is None
        assert follow(1, b"new")

    run(scenario)


def test_kept_writes_are_bounded():
    kept = LastWrites()
    slots = [kept.new_slot() for _ in range(LOGS_MAX + 5)]
    for slot in slots:
        slot.replace(b"batch")
    slots[-1].replace(bytes(WRITE_BYTES_MAX + 1))
    assert sum(slot.data is not None for slot in slots) == LOGS_MAX - 1
