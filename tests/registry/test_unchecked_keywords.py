"""The registry accepts changes to some JSON Schema keywords without a check, and logs them."""

import json

import httpx

from odradek.testing import Kafka
from tests.registry.registry_server import RegistryServer


def test_only_changed_keywords_of_existing_subschemas_are_logged(caplog):
    text, day = {"type": "string"}, {"type": "string", "format": "date"}
    first = {"kept": day, "days": {"type": "array", "items": text}}
    second = first | {"format": day, "if": text}
    third = second | {"days": {"type": "array", "items": day, "contains": text}}
    with Kafka() as kafka, RegistryServer(kafka.bootstrap) as registry:
        for properties in (first, second, third):
            schema = json.dumps({"type": "object", "properties": properties, "additionalProperties": False})
            httpx.post(f"{registry.url}/subjects/s/versions", json={"schemaType": "JSON", "schema": schema}, timeout=60).raise_for_status()

    logged = [one.paths for one in caplog.records if "compatibility is not checked" in one.getMessage()]
    assert logged == ["#/properties/days/contains #/properties/days/items/format"]
