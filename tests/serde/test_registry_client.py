"""What the registry client asks, remembers and tries again."""

from __future__ import annotations

import random
import threading
from collections.abc import Iterator

import pytest

from odradek.base.errors import Misuse, SettingError
from odradek.net.registry_address import RegistryAddress, parse_registry_address
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import RegistryRefused, RegistryUnreachable
from odradek.serde.registered_schema import Refusal, Schema, SchemaReference
from odradek.serde.registry_client import RegistryClient
from tests.serde.scripted_registry import ScriptedRegistry
from tests.support.odradek_node import free_port

ORDER = Schema('{"type": "record", "name": "Order", "fields": []}')
BUSY = (503, {"error_code": 50004, "message": "leader unknown"})


@pytest.fixture
def registry() -> Iterator[ScriptedRegistry]:
    with ScriptedRegistry() as registry:
        yield registry


def client(registry: ScriptedRegistry, *, pauses: list[float] | None = None, **settings: object) -> RegistryClient:
    given = {name.replace("_", "."): value for name, value in settings.items()}
    return RegistryClient(registry.url, given, rng=random.Random(1), sleep=(pauses if pauses is not None else []).append)


def test_schema_that_was_registered_is_asked_for_once(registry: ScriptedRegistry) -> None:
    with client(registry) as asking:
        first = asking.register("orders/new-value", ORDER)
        again = asking.register("orders/new-value", ORDER)
        by_id = [asking.schema(1) for _ in range(2)]

    assert (first.schema, first.id, first.version, first.subject) == (ORDER, 1, 1, "orders/new-value")
    assert again is first
    assert by_id == [first, first]
    assert registry.requests == ["POST /subjects/orders%2Fnew-value/versions", "GET /schemas/ids/1?fetchMaxId=false"]


def test_schema_is_complete_when_an_old_registry_answers_an_id_only(registry: ScriptedRegistry) -> None:
    registry.left_out = ("schema", "schemaType", "guid", "subject", "version")
    schema = Schema("{}", SchemaType.JSON, (SchemaReference("other.json", "other", 1),))

    with client(registry) as asking:
        registered = asking.register("s", schema)

    assert (registered.schema, registered.id, registered.guid) == (schema, 1, None)


def test_request_is_sent_again_after_growing_pauses_when_the_registry_is_busy(registry: ScriptedRegistry) -> None:
    registry.faults = [BUSY, BUSY, (429, b"slow down")]
    pauses: list[float] = []

    with client(registry, pauses=pauses, retries_wait_ms=100, retries_max_wait_ms=300) as asking:
        registered = asking.register("s", ORDER)

    assert registered.id == 1
    assert [0.05 <= pauses[0] <= 0.1, 0.1 <= pauses[1] <= 0.2, 0.15 <= pauses[2] <= 0.3] == [True] * 3
    assert len(registry.requests) == 4


def test_error_names_every_address_and_its_reason_when_none_helps(registry: ScriptedRegistry) -> None:
    registry.faults = [BUSY] * 2
    nobody = f"http://127.0.0.1:{free_port()}"

    with (
        RegistryClient([nobody, registry.url], {"max.retries": 1, "retries.wait.ms": 0}) as asking,
        pytest.raises(RegistryUnreachable) as caught,
    ):
        asking.latest("s")

    assert str(caught.value) == (
        f"cannot reach a schema registry at {nobody} (connection refused), {registry.url} (leader unknown [50004]); "
        "check schema.registry.url, and that the registry is running"
    )


def test_next_address_is_asked_first_from_then_on_when_one_is_down(registry: ScriptedRegistry) -> None:
    pauses: list[float] = []
    urls = f"http://127.0.0.1:{free_port()}, {registry.url}"

    with RegistryClient(urls, sleep=pauses.append) as asking:
        assert asking.register("s", ORDER).id == asking.schema(1).id == 1

    assert pauses == []


def test_connection_that_the_registry_has_closed_is_replaced(registry: ScriptedRegistry) -> None:
    with client(registry, max_retries=0) as asking:
        asking.register("s", ORDER)
        registry.hang_up()

        assert asking.latest("s").id == 1


def test_refusal_has_the_words_of_the_registry_and_a_way_out(registry: ScriptedRegistry) -> None:
    registry.faults = [(409, {"error_code": 409, "message": 'incompatible with an earlier schema for subject "s"'}), (401, b"<html>")]

    with client(registry) as asking:
        with pytest.raises(RegistryRefused) as incompatible:
            asking.register("s", ORDER)
        with pytest.raises(RegistryRefused) as unknown_user:
            asking.schema(7)

    assert incompatible.value.refusal == Refusal(409, 409, 'incompatible with an earlier schema for subject "s"')
    assert str(incompatible.value) == (
        'the schema was not registered as s: incompatible with an earlier schema for subject "s" [409]; '
        "give new fields a default and keep old ones, or change the level of s with `odradek schema compatibility`"
    )
    assert "check basic.auth.user.info" in str(unknown_user.value)


def test_refusal_is_not_remembered(registry: ScriptedRegistry) -> None:
    with client(registry) as asking:
        with pytest.raises(RegistryRefused, match="40403"):
            asking.latest("s")
        registry.add("s", ORDER.as_json())

        assert asking.latest("s").version == 1


def test_redirection_is_not_followed(registry: ScriptedRegistry) -> None:
    registry.faults = [(302, b"")]

    with client(registry) as asking, pytest.raises(RegistryRefused, match="this URL redirects: set"):
        asking.latest("s")


def test_latest_version_is_asked_for_again_when_it_is_too_old(registry: ScriptedRegistry) -> None:
    time_s = 0.0
    registry.add("s", ORDER.as_json())

    with RegistryClient(registry.url, {"latest.cache.ttl.sec": 60}, now_s=lambda: time_s) as asking:
        first = asking.latest("s").version
        registry.add("s", {"schema": '"string"'})
        time_s = 59.0
        still = asking.latest("s").version
        time_s = 60.0
        now = asking.latest("s").version

    assert (first, still, now) == (1, 1, 2)


def test_oldest_schema_is_forgotten_when_there_are_too_many(registry: ScriptedRegistry) -> None:
    for number in range(3):
        registry.add("s", {"schema": str(number)})

    with client(registry, max_schemas_per_subject=2) as asking:
        for id in (1, 2, 3, 3, 2, 1):
            asking.schema(id)

    assert len(registry.requests) == 4


def test_references_come_before_those_that_need_them(registry: ScriptedRegistry) -> None:
    registry.add("country", {"schema": "C"})
    registry.add("address", {"schema": "A", "references": [{"name": "Country", "subject": "country", "version": 1}]})
    order = Schema("O", SchemaType.AVRO, (SchemaReference("Address", "address", 1), SchemaReference("Country", "country", 1)))

    with client(registry) as asking:
        found = asking.referenced(order)

    assert [(name, schema.text) for name, schema in found.items()] == [("Country", "C"), ("Address", "A")]


def test_threads_ask_once_for_one_schema(registry: ScriptedRegistry) -> None:
    registry.add("s", ORDER.as_json())
    found: list[int | None] = []

    with client(registry) as asking:
        threads = [threading.Thread(target=lambda: found.append(asking.schema(1).id)) for _ in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    assert found == [1] * 8
    assert len(registry.requests) == 1


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, None),
        ({"basic.auth.user.info": "me:se:cret"}, "Basic bWU6c2U6Y3JldA=="),
        ({"bearer.auth.token": "abc"}, "Bearer abc"),
    ],
)
def test_registry_is_told_who_asks(registry: ScriptedRegistry, settings: dict[str, str], expected: str | None) -> None:
    with RegistryClient(registry.url, settings) as asking:
        asking.ask("GET", "/subjects")

    assert registry.authorizations == [expected]


def test_user_in_the_address_and_fresh_tokens_are_sent(registry: ScriptedRegistry) -> None:
    tokens = iter(["one", "two"])
    with RegistryClient(registry.url.replace("//", "//me:p%40ss@")) as asking:
        asking.ask("GET", "/subjects")
    with RegistryClient(registry.url, token=lambda: next(tokens)) as asking:
        asking.ask("GET", "/subjects")
        asking.ask("GET", "/subjects")

    assert registry.authorizations == ["Basic bWU6cEBzcw==", "Bearer one", "Bearer two"]


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("localhost:8081", RegistryAddress(False, "localhost", 8081)),
        ("https://[::1]/registry/", RegistryAddress(True, "::1", 443, "/registry")),
        (" http://a:b@c ", RegistryAddress(False, "c", 80, "", "a:b")),
    ],
)
def test_address_is_read_as_people_write_it(text: str, address: RegistryAddress) -> None:
    assert parse_registry_address(text) == address


def test_what_cannot_work_is_refused_at_once() -> None:
    with pytest.raises(Misuse, match=r"URL, such as http://127.0.0.1:8081"):
        RegistryClient("ftp://127.0.0.1")
    with pytest.raises(SettingError, match=r"did you mean latest\.cache\.size"):
        RegistryClient("localhost", {"latest.cache.sise": 1})
    with pytest.raises(Misuse, match="user:password"):
        RegistryClient("localhost", {"basic.auth.user.info": "me"})
    with pytest.raises(Misuse, match="not both"):
        RegistryClient("localhost", {"basic.auth.user.info": "me:x", "bearer.auth.token": "y"})
    with pytest.raises(SettingError, match=r"schema\.registry\.url is missing"):
        RegistryClient()
