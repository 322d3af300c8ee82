"""A kill during the waiver of a compatibility level must not leave the subject without checks."""

import pytest

from odradek.connect.converters import compatibility_waiver
from odradek.connect.converters.choice import converter_for
from odradek.connect.data.schema import INT32, STRING, struct_of
from odradek.serde.registry_client import RegistryClient
from tests.registry.registry_server import RegistryServer


@pytest.fixture(scope="module")
def registry(broker):
    with RegistryServer(broker.bootstrap) as started, RegistryClient(started.url) as client:
        started.config_of = lambda topic: client.ask("GET", f"/config/{topic}-value")
        started.set_level = lambda topic, level: client.ask("PUT", f"/config/{topic}-value", {"compatibility": level})
        yield started


def write(registry, topic, value):
    """A new task writes a row."""
    converter = converter_for("value", {"value.converter": "Avro", "value.converter.schema.registry.url": registry.url}, {})
    converter.follow_migrations()
    converter.write(topic, {"n": value}, struct_of({"n": STRING if isinstance(value, str) else INT32}, name="Row"), [])


def test_our_registry_never_gets_the_level_none(registry, monkeypatch):
    monkeypatch.setattr(compatibility_waiver, "_restore_level", lambda *_: None)
    write(registry, "own", 1)
    write(registry, "own", "retyped")
    assert registry.config_of("own").status == 404


def test_the_next_task_ends_an_abandoned_waiver_in_another_registry(registry, monkeypatch):
    monkeypatch.setattr(compatibility_waiver, "_is_own_registry", lambda *_: False)
    write(registry, "other", 1)
    with monkeypatch.context() as killed:
        killed.setattr(compatibility_waiver, "_restore_level", lambda *_: None)
        write(registry, "other", "retyped")
    assert registry.config_of("other")["compatibilityLevel"] == "NONE"
    write(registry, "other", "retyped")
    assert registry.config_of("other").status == 404

    registry.set_level("other", "NONE")
    write(registry, "other", "retyped")
    assert registry.config_of("other") == {"compatibilityLevel": "NONE"}
