"""Every route once, in an order in which each finds what it asks for: what clients of Confluent's registry get and are refused."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from hashlib import md5
from types import SimpleNamespace
from typing import Any, Final, cast
from unittest.mock import ANY
from uuid import UUID

import pytest
from starlette.routing import Match

from odradek.registry.core.refusal import Code
from odradek.registry.core.state import State
from odradek.registry.registry import Registry
from odradek.registry.serving import all_routes
from odradek.testing import Kafka
from tests.registry.asking import Asking, record
from tests.registry.registry_server import RegistryServer
from tests.support.polling import wait_until

# Question, body, and the JSON of the response; a number is that of a refusal, and a text begins with it and has its message too.
Row = tuple[str, Any, Any]


def text(schema: Any) -> str:
    return json.dumps(schema, separators=(",", ":"))


def kept(subject: str, version: int, schema_id: int, schema: str, **more: Any) -> dict[str, Any]:
    """The shape `Schema`."""
    place = {"subject": subject, "version": version, "id": schema_id}
    return {**place, "guid": guid(schema) if not more else ANY, "schemaType": "AVRO", "schema": schema, "ts": ANY, **more}


def without(data: dict[str, Any], *names: str) -> dict[str, Any]:
    return {name: value for name, value in data.items() if name not in names}


def guid(schema: str) -> str:
    return str(UUID(bytes=md5(schema.encode()).digest()))


PERSON: Final = text(record("Person", name="string"))
PERSON_KEPT: Final = kept("person", 1, 1, PERSON)
ORDER: Final = text(record("Order", who="Person", total="int"))
TAGGED: Final = ORDER.replace('"name":"total","type":"int"', '"name":"total","type":"int","confluent:tags":["MONEY"]')
TAGS: Final = [{"schemaEntity": {"entityPath": "Order.total", "entityType": "sr_field"}, "tags": ["MONEY"]}]
MORE: Final = {
    "references": [{"name": "Person", "subject": "person", "version": 1}],
    "metadata": {"properties": {"owner": "shop"}},
    "ruleSet": {"domainRules": [{"name": "some", "kind": "CONDITION", "type": "CEL", "expr": "message.total > 0", "disabled": False}]},
}
ORDER_KEPT: Final = kept("order", 1, 2, ORDER, **MORE)
TAGGED_KEPT: Final = kept("order", 2, 3, TAGGED, **MORE)
OTHER_KEPT: Final = kept(":.other:order", 1, 1, PERSON)
UNREADABLE: Final = text(record("Person", name="string", number="int"))

ABOUT_THE_SERVER: Final[Sequence[Row]] = [
    ("GET /", None, {}),
    ("GET /contexts", None, ["."]),
    ("GET /schemas/types", None, ["JSON", "PROTOBUF", "AVRO"]),
    (
        "GET /v1/metadata/id",
        None,
        {"id": "", "scope": {"path": [], "clusters": {"kafka-cluster": ANY, "schema-registry-cluster": "registries of every-route"}}},
    ),
    ("GET /v1/dry-run/subjects/none/register", None, {"problem": None}),
    ("GET /v1/metadata/version", None, {"version": ANY, "commitId": ANY}),
    ("GET /v1/metadata/deployment", None, {"attributes": []}),
    # Karapace's.
    ("GET /master_available", None, {"master_available": True}),
    # Whoever asks for these wants to know whether there are any: with an open registry of Confluent's there are not.
    ("GET /exporters", None, 404),
    ("GET /dek-registry/v1/keks", None, 404),
    ("GET /_health", None, 404),
    ("GET /nowhere", None, 404),
    ("PATCH /subjects", None, 405),
]

REGISTERING: Final[Sequence[Row]] = [
    ("POST /subjects/person/versions", {"schema": json.dumps(json.loads(PERSON), indent=1)}, without(PERSON_KEPT, "subject")),
    ("POST /subjects/order/versions", {"schema": ORDER, **MORE, "unknown": 1}, without(ORDER_KEPT, "subject")),
    ("POST /subjects/order/versions/1/tags", {"tagsToAdd": TAGS}, without(TAGGED_KEPT, "subject")),
    ("POST /subjects/order/versions", {"schema": ORDER, **MORE, "schemaTagsToAdd": TAGS}, without(TAGGED_KEPT, "subject")),
    ("POST /subjects/order/versions", {"schema": ORDER, **MORE, "propagateSchemaTags": True}, without(TAGGED_KEPT, "subject")),
    ("POST /subjects/person/versions", {"schema": UNREADABLE}, 409),
    ("POST /subjects/person/versions", {"schema": PERSON, "id": 7}, 42207),
    ("POST /subjects/person/versions", None, 422),
    ("POST /subjects/person/versions", [], 400),
    ("POST /subjects/none/versions", {"schema": ""}, 42201),
    ("POST /subjects/none/versions", {"schema": "{"}, 42201),
    ("POST /subjects/none/versions", {"schema": '"int"', "schemaType": "XML"}, 42201),
    ("POST /subjects/none/versions", {"schema": '"int"', "references": [{"name": "a", "subject": "none", "version": 1}]}, 42201),
    ("POST /subjects/none/versions", {"schema": '"int"', "version": 7}, 42201),
    ("POST /subjects/none/versions", {"schema": '"int"', "id": 7}, 42205),
    ("POST /subjects/none/versions", {"schema": '"int"', "ruleSet": {"domainRules": [{"name": "1", "type": "CEL"}]}}, 42210),
    ("POST /subjects/none/versions", {"schema": " " * (5 * 1024 * 1024) + '"int"'}, 42209),
    ("POST /subjects/__EMPTY/versions", {"schema": '"int"'}, 42208),
]

READING: Final[Sequence[Row]] = [
    ("GET /subjects", None, ["order", "person"]),
    ("GET /subjects?offset=1&limit=1", None, ["person"]),
    ("GET /subjects?offset=x", None, 404),
    ("POST /subjects/person", {"schema": PERSON}, PERSON_KEPT),
    ("POST /subjects/person", {"schema": '"int"'}, 40403),
    ("POST /subjects/none", {"schema": '"int"'}, 40401),
    ("POST /subjects/none", None, 422),
    ("GET /subjects/order/versions/", None, [1, 2]),
    ("GET /subjects/none/versions", None, "40401 Subject 'none' not found."),
    ("GET /subjects/order/versions/1", None, ORDER_KEPT),
    ("GET /subjects/order/versions/-1", None, TAGGED_KEPT),
    ("GET /subjects/order/versions/latest?findTags=MONEY", None, {**TAGGED_KEPT, "schemaTags": TAGS}),
    ("GET /subjects/order/versions/latest?findTags=PII", None, TAGGED_KEPT),
    ("GET /subjects/order/versions/9", None, "40402 Version 9 not found."),
    ("GET /subjects/none/versions/latest", None, 40401),
    ("GET /subjects/order/versions/0", None, 42202),
    (
        "GET /subjects/order/versions/first",
        None,
        "42202 The specified version 'first' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\"",
    ),
    ("GET /subjects/order/versions/1/schema", None, json.loads(ORDER)),
    ("GET /subjects/person/versions/1/referencedby", None, [2, 3]),
    ("GET /subjects/order/metadata?key=owner&value=shop", None, TAGGED_KEPT),
    ("GET /subjects/order/metadata?key=owner&value=none", None, 40403),
    ("GET /subjects/none/metadata", None, 40401),
    ("GET /schemas?latestOnly=true", None, [TAGGED_KEPT, PERSON_KEPT]),
    ("GET /schemas?subjectPrefix=order&ruleType=CEL&limit=1", None, [ORDER_KEPT]),
    ("GET /schemas?associationType=value", None, []),
    ("GET /schemas/ids/1", None, without(PERSON_KEPT, "id")),
    ("GET /schemas/ids/1?subject=person&fetchMaxId=True", None, {**without(PERSON_KEPT, "id"), "maxId": 3}),
    ("GET /schemas/ids/1?includeSubjects=True", None, {**without(PERSON_KEPT, "id"), "subjects": ["person"]}),
    ("GET /schemas/ids/999", None, "40403 Schema 999 not found"),
    ("GET /schemas/ids/x", None, 404),
    ("GET /schemas/ids/1/schema", None, json.loads(PERSON)),
    ("GET /schemas/ids/999/schema", None, 40403),
    ("GET /schemas/ids/1/subjects", None, ["person"]),
    ("GET /schemas/ids/999/subjects", None, 40403),
    ("GET /schemas/ids/1/versions", None, [{"subject": "person", "version": 1}]),
    ("GET /schemas/ids/999/versions", None, 40403),
    (f"GET /schemas/guids/{guid(PERSON)}", None, without(PERSON_KEPT, "subject", "version", "id")),
    (f"GET /schemas/guids/{guid('none')}", None, 40403),
    ("GET /schemas/guids/none", None, 40403),
    (f"GET /schemas/guids/{guid(PERSON)}/ids", None, [{"context": ".", "id": 1}]),
    ("GET /schemas/guids/none/ids", None, 40403),
    ("POST /compatibility/subjects/person/versions/latest", {"schema": UNREADABLE}, {"is_compatible": False}),
    ("POST /compatibility/subjects/person/versions/1", {"schema": PERSON}, {"is_compatible": True}),
    ("POST /compatibility/subjects/person/versions?verbose=true", {"schema": PERSON}, {"is_compatible": True, "messages": []}),
    ("POST /compatibility/subjects/person/versions?verbose=true", {"schema": "{"}, {"is_compatible": False, "messages": [ANY]}),
    ("POST /compatibility/subjects/person/versions/latest", {"schema": "{"}, 42201),
    ("POST /compatibility/subjects/none/versions/latest", {"schema": PERSON}, {"is_compatible": True}),
    ("POST /compatibility/subjects/none/versions/1", {"schema": PERSON}, 40402),
]

SETTINGS: Final[Sequence[Row]] = [
    ("GET /config", None, {"compatibilityLevel": "BACKWARD"}),
    ("PUT /config", {"compatibility": "full"}, {"compatibility": "FULL"}),
    ("DELETE /config", None, {"compatibilityLevel": "FULL"}),
    ("PUT /config", {"compatibility": "SIDEWARD"}, 42203),
    ("GET /config/order", None, "40408 Subject 'order' does not have subject-level compatibility configured"),
    ("GET /config/order?defaultToGlobal=true", None, {"compatibilityLevel": "BACKWARD"}),
    ("PUT /config/old", {"alias": "order", "compatibility": "NONE"}, {"alias": "order", "compatibility": "NONE"}),
    ("GET /schemas?subjectPrefix=ol&aliases=true&latestOnly=true", None, [{**TAGGED_KEPT, "aliases": ["old"]}]),
    ("PUT /config/old", {"alias": None}, {"compatibility": "NONE"}),
    ("DELETE /config/old", None, {"compatibilityLevel": "NONE"}),
    ("DELETE /config/old", None, 40401),
    ("PUT /config/__GLOBAL", {"compatibility": "FULL"}, 42208),
    ("GET /mode", None, {"mode": "READWRITE"}),
    ("PUT /mode", {"mode": "READONLY"}, {"mode": "READONLY"}),
    ("DELETE /mode", None, {"mode": "READONLY"}),
    ("GET /mode/order", None, "40409 Subject 'order' does not have subject-level mode configured"),
    ("GET /mode/order?defaultToGlobal=true", None, {"mode": "READWRITE"}),
    ("PUT /mode/order", {"mode": "READONLY"}, {"mode": "READONLY"}),
    ("PUT /config/order", {"compatibility": "NONE"}, 42205),
    ("DELETE /mode/order", None, {"mode": "READONLY"}),
    ("DELETE /mode/order", None, 40401),
    ("PUT /mode/order", {"mode": "SLEEP"}, 42204),
    ("PUT /mode/order", {"mode": "IMPORT"}, 42205),
    ("PUT /mode/new", {"mode": "IMPORT"}, {"mode": "IMPORT"}),
    ("DELETE /mode/new", None, {"mode": "IMPORT"}),
]

RESOURCE: Final = {"resourceName": "sales", "resourceNamespace": "lkc", "resourceId": "s1", "resourceType": "topic"}
VALUE: Final = {"subject": "order", "associationType": "value", "lifecycle": "WEAK", "frozen": False}
ASSOCIATION: Final = {**RESOURCE, **VALUE, "guid": ANY, "createTs": ANY, "updateTs": ANY}
ASSOCIATIONS: Final[Sequence[Row]] = [
    # What serializers ask before they name a subject after its topic.
    ("GET /associations/resources/-/sales?resourceType=topic&associationType=value", None, []),
    ("POST /associations", {**RESOURCE, "associations": [VALUE]}, {**RESOURCE, "associations": [VALUE]}),
    ("POST /associations", {**RESOURCE, "associations": [{**VALUE, "subject": "person"}]}, 40903),
    ("POST /associations", {**RESOURCE, "associations": []}, 42212),
    ("GET /associations/resources/lkc/sales", None, [ASSOCIATION]),
    ("GET /associations/resources/s1", None, [ASSOCIATION]),
    ("GET /associations/subjects/order", None, [ASSOCIATION]),
    ("GET /schemas?associationType=value&latestOnly=true", None, [TAGGED_KEPT]),
    ("PUT /associations/resources/s1", {**RESOURCE, "associations": [VALUE]}, {**RESOURCE, "associations": [VALUE]}),
    ("POST /associations:batchGet", {"requests": [RESOURCE]}, {"results": [{"result": {**RESOURCE, "associations": [VALUE]}}]}),
    ("DELETE /associations/resources/s1", None, None),
    ("DELETE /associations/resources/s1", None, 40410),
    (
        "POST /associations:batchMutate",
        {"requests": [{**RESOURCE, "associations": [{"opType": "DELETE"}]}]},
        {"results": [{"error": {"error_code": 40410, "message": ANY}}]},
    ),
]

CONTEXTS: Final[Sequence[Row]] = [
    ("POST /contexts/.other/subjects/order/versions", {"schema": PERSON}, without(OTHER_KEPT, "subject")),
    ("GET /contexts", None, [".", ".other"]),
    ("GET /contexts/.other/subjects", None, [":.other:order"]),
    ("GET /contexts/.other/schemas/ids/1", None, without(OTHER_KEPT, "id")),
    (
        "POST /subjects/:.other:team/versions",
        {"schema": ORDER, "references": [{"name": "Person", "subject": "order", "version": -1}]},
        ANY,
    ),
    (
        "GET /subjects/:.other:team/versions/1?referenceFormat=qualified",
        None,
        kept(":.other:team", 1, 2, ORDER, references=[{"name": "Person", "subject": ":.other:order", "version": 1}]),
    ),
    ("DELETE /contexts/.other", None, 42211),
]

DELETING: Final[Sequence[Row]] = [
    (
        "DELETE /subjects/person",
        None,
        "42206 One or more references exist to the schema {magic=1,keytype=SCHEMA,subject=person,version=1}.",
    ),
    ("DELETE /subjects/order/versions/2?permanent=true", None, 40407),
    ("DELETE /subjects/order/versions/latest", None, 2),
    (
        "DELETE /subjects/order/versions/2",
        None,
        "40406 Subject 'order' Version 2 was soft deleted.Set permanent=true to delete permanently",
    ),
    ("GET /schemas/ids/3", None, {**without(TAGGED_KEPT, "id"), "deleted": True}),
    ("DELETE /subjects/order/versions/9", None, 40402),
    ("DELETE /subjects/order?permanent=true", None, "40405 Subject 'order' was not deleted first before being permanently deleted"),
    ("DELETE /subjects/order", None, [1]),
    ("DELETE /subjects/order", None, "40404 Subject 'order' was soft deleted.Set permanent=true to delete permanently"),
    ("GET /subjects?deletedOnly=true", None, ["order"]),
    ("DELETE /subjects/order/versions/2?permanent=true", None, 2),
    ("DELETE /subjects/order?permanent=true", None, [1]),
    ("DELETE /subjects/none", None, 40401),
    ("DELETE /subjects/none/versions/1", None, 40401),
    *((f"DELETE /subjects/:.other:{name}{query}", None, [1]) for name in ("team", "order") for query in ("", "?permanent=true")),
    ("DELETE /contexts/.other", None, None),
    ("GET /contexts", None, ["."]),
]

PARTS: Final = [ABOUT_THE_SERVER, REGISTERING, READING, SETTINGS, ASSOCIATIONS, CONTEXTS, DELETING]
EVERYTHING: Final = [row for part in PARTS for row in part]
# test_associations.py has the other refusals of associations; the rest comes when a cluster or a leader is not there.
ELSEWHERE: Final = {
    Code.ASSOCIATION_FOR_SUBJECT,
    Code.STRONG_ASSOCIATION,
    Code.NO_ACTIVE_VERSION,
    Code.ASSOCIATION_FROZEN,
    Code.INCOMPATIBLE_SINCE_8_2,
    Code.STORE_FAILED,
    Code.TIMED_OUT,
    Code.FORWARDING_FAILED,
    Code.LEADER_UNKNOWN,
    Code.PASSIVE,
}


@pytest.fixture(scope="module")
def every_ask(broker: Kafka) -> Iterator[Asking]:
    with RegistryServer(broker.bootstrap, topic="every-route") as server:
        asking = Asking(server.url)
        wait_until(lambda: asking("GET /master_available")[1]["master_available"])
        yield asking


def test_every_route_answers_as_confluents_registry_does(every_ask: Asking) -> None:
    found: list[Row] = []
    for what, body, expected in EVERYTHING:
        status, data = every_ask(what, body)
        if status >= 400 and data.keys() == {"error_code", "message"} and str(data["error_code"]).startswith(str(status)):
            data = f"{data['error_code']} {data['message']}" if isinstance(expected, str) else data["error_code"]
        elif status != (204 if expected is None else 207 if ":batch" in what else 200):
            data = (status, data)
        found.append((what, body, data))
    assert found == EVERYTHING


def test_every_route_and_every_refusal_is_asked_for() -> None:
    """A new route gets a row above."""
    questions = {tuple(what.partition("?")[0].rstrip("/").split(" ")) for what, _, _ in EVERYTHING}
    scopes = [{"type": "http", "method": method, "path": path or "/"} for method, path in questions]
    routes = all_routes(cast(Registry, SimpleNamespace(state=State())), "")
    assert [one.path for one in routes if all(one.matches(scope)[0] is not Match.FULL for scope in scopes)] == []

    codes = {int(str(expected)[:5]) for _, _, expected in EVERYTHING if isinstance(expected, int | str) and int(str(expected)[:3]) >= 400}
    assert set(Code) - codes == ELSEWHERE
