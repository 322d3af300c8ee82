"""Windows that expire between two commits or share a value, and models whose fields JSON would change."""

import dataclasses

import pydantic
import pytest

from odradek.streams import Materialized, RecordError, Streams, hopping, session, sliding, tumbling
from odradek.streams.testing.driver import TopicRecord
from tests.streams.test_state_integrity import everything, store_and_read, total

TIMES = (0, 200_000, 400_000)


def process(driver, topic, *timestamps):
    """Process records without a commit."""
    driver.task.process(topic, [TopicRecord(topic, 0, 0, timestamp, b"k", b"", ()) for timestamp in timestamps])


def counts(app, topic, windows):
    return app.stream(topic).group_by_key().windowed_by(windows).count(topic)


@pytest.mark.parametrize("windows", [tumbling(1000, grace=0), hopping(1000, 1000, grace=0), session(1000, grace=0)])
@pytest.mark.parametrize("join", ["join", "left_join", "outer_join"])
def test_windows_that_expire_between_two_commits_are_joined(windows, join):
    app = Streams("app")
    getattr(counts(app, "clicks", windows), join)(counts(app, "views", windows), lambda left, right: f"{left}/{right}").to("out")
    with app.test() as driver:
        for timestamp in TIMES:
            process(driver, "clicks", timestamp)
            process(driver, "views", timestamp, timestamp)
        driver.advance(0)
        assert {window.start: value for window, value in driver.read_pairs("out")} == dict.fromkeys(TIMES, "1/2")
        assert [window.start for window in driver.table("views")] == [TIMES[-1]]
        assert len(driver.store("views")._context.backend.scan(b"", b"\x80", 10)) == 1


def test_an_aggregate_of_joined_windows_includes_those_that_expire_between_two_commits():
    app, windows = Streams("app"), tumbling(1000, grace=0)
    total(counts(app, "clicks", windows).join(counts(app, "views", windows), lambda left, right: left * right).group_by(everything))
    with app.test() as driver:
        for timestamp in TIMES:
            process(driver, "clicks", timestamp)
            process(driver, "views", timestamp, timestamp)
        driver.advance(0)
        assert driver.table("total") == {"all": 6}


def test_the_last_update_of_a_window_is_joined_after_the_other_table_has_moved_on():
    app, windows = Streams("app"), tumbling(1000, grace=0)
    views = counts(app, "views", windows)
    counts(app, "clicks", windows).to_stream().left_join(views, lambda left, right: f"{left}/{right}").to("out")
    with app.test() as driver:
        driver.send("views", b"", key="k", timestamp=0)
        process(driver, "clicks", 999)
        process(driver, "views", 200_000)
        driver.advance(0)
        assert driver.read_values("out") == ["1/1"]


@pytest.mark.parametrize("windows", [hopping(10, 5, grace=0), sliding(10, grace=0)])
def test_modifying_the_result_of_one_window_does_not_change_the_next_window(windows):
    app = Streams("app")
    latest = app.stream("in", value=dict).group_by_key().windowed_by(windows).reduce(lambda _, new: new, Materialized("s", caching=False))
    latest.to_stream().foreach(lambda value: value.update(n=100))
    with app.test() as driver:
        for timestamp in (17, 18):
            driver.send("in", {"n": 1}, key="k", timestamp=timestamp)
        assert {value["n"] for value in driver.table("s").values()} == {1}


class Renamed(pydantic.BaseModel):
    count: int = pydantic.Field(0, serialization_alias="n")
    labels: list[str] = pydantic.Field([], serialization_alias="l")


class Account(pydantic.BaseModel):
    token: pydantic.SecretStr


class Tolerated(pydantic.BaseModel):
    count: int = pydantic.Field(0, alias="n")
    scratch: int = pydantic.Field(0, exclude=True)
    anything: dict = {}


@dataclasses.dataclass
class Private:
    _count: int = 0


@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (Renamed, Renamed(count=5), "Renamed.count"),
        (Renamed, Renamed(labels=["a"]), "Renamed.labels"),
        (list[Renamed], [Renamed(count=5)], "Renamed.count"),
        (Account, Account(token="abc"), "masks a SecretStr"),
    ],
)
def test_a_store_rejects_a_model_whose_field_would_change(kind, value, message):
    with pytest.raises(RecordError, match=message):
        store_and_read(kind, value)


def test_a_store_accepts_aliases_excluded_fields_and_plain_json():
    assert store_and_read(Tolerated, Tolerated(n=5, scratch=1, anything={"a": (1, 2)})) == Tolerated(n=5, anything={"a": (1, 2)})
    assert store_and_read(Private, Private(5)) == Private(5)


@pytest.mark.parametrize(("windows", "open_ms"), [(session(1000, grace=0), 1000), (sliding(0, grace=10), 10)])
def test_an_open_window_at_the_end_of_a_segment_does_not_expire_before_it_is_emitted(windows, open_ms):
    app = Streams("app")
    app.stream("in").group_by_key().windowed_by(windows, emit="close").count().to("out")
    with app.test() as driver:
        for key, timestamp in (("a", 59_999), ("b", 59_999 + open_ms), ("c", 100_000)):
            driver.send("in", b"", key=key, timestamp=timestamp)
        assert [window.key for window, _ in driver.read_pairs("out")] == ["a", "b"]


@pytest.mark.parametrize(("join", "expected"), [("join", {}), ("left_join", {"o": "c/None"})])
def test_a_foreign_row_that_is_created_and_deleted_between_two_commits_leaves_no_result(join, expected):
    app = Streams("app")
    orders, customers = app.table("orders", value=str), app.table("customers", value=str)
    getattr(orders, join)(customers, lambda order, name: f"{order}/{name}", "joined", on=lambda order: order, value=str, name="fk")
    topic = "app-fk-subscription-registration-topic"
    with app.test() as driver:
        driver.task.process("orders", [TopicRecord("orders", 0, 0, 0, b"o", b"c", ())])
        driver.task.flush()
        (subscription,) = (TopicRecord(topic, 0, 0, 0, each[2], each[3], ()) for each in driver.task.take_output() if each[0] == topic)
        created = TopicRecord("customers", 0, 0, 0, b"c", b"Ada", ())
        for record in (created, subscription, created._replace(value=None)):
            driver.task.process(record.topic, [record])
        driver.advance(0)
        assert driver.table("joined") == expected
