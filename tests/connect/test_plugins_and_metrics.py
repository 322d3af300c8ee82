"""The worker describes its plugins, warns of converter settings without effect, and exports metrics."""

import asyncio
import json

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.changes.source_config import parse_url, source_config
from odradek.cli.main import main
from odradek.connect.converters.choice import converter_findings
from odradek.connect.plugin.connector import SourceConnector
from odradek.connect.plugin.harness import SinkRun
from odradek.connect.plugin.settings import NoSettings
from tests.connect.worker_server import WorkerServer
from tests.support.polling import wait_until


@pytest.fixture(scope="module")
def worker(broker):
    with WorkerServer(broker.bootstrap) as worker:
        yield worker


def test_every_listed_plugin_has_a_settings_page(worker, capsys):
    def plugins(*words):
        assert main(["connect", "plugins", *words, "--url", worker.url, "-o", "json"]) == 0
        return [json.loads(line) for line in capsys.readouterr().out.splitlines()]

    listed = {one["class"] for one in plugins()}
    assert "io.debezium.transforms.ExtractNewRecordState" in listed
    assert [name for name in listed if worker(f"GET /connector-plugins/{name}/config")[0] != 200] == []
    assert [one["name"] for one in plugins("RegexRouter")] == ["regex", "replacement"]
    assert "schema.registry.url" in [one["name"] for one in plugins("AvroConverter")]
    assert worker("GET /connector-plugins/Nothing/config")[0] == 404


def test_converter_settings_without_effect_cause_warnings(worker):
    config = {"topics": "t", "name": "n", "value.converter": "JsonConverter", "value.converter.schema.enable": "false"}
    _, infos = worker("PUT /connector-plugins/FileStreamSink/config/validate?warnings=true", config)
    assert [one["message"].partition("; ")[2] for one in infos["warnings"]] == ["did you mean value.converter.schemas.enable?"]
    avro = {"key.converter.schema.registry.url": "http://127.0.0.1", "key.converter.schemas.enable": "true"}
    assert list(converter_findings(avro, {"key.converter": "AvroConverter"}).warnings) == ["key.converter.schemas.enable"]


def test_warning_has_a_key_for_an_unknown_setting(worker):
    config = {"topics": "t", "name": "n", "taks.max": "1", "value.converter.typo": "1", "connector.plugin.version": "1"}
    _, infos = worker("PUT /connector-plugins/FileStreamSink/config/validate?warnings=true", config)
    is_unknown = {warning["name"]: warning["is_unknown"] for warning in infos["warnings"]}
    assert is_unknown == {"taks.max": True, "value.converter.typo": True, "connector.plugin.version": False}


def test_check_of_a_source_reports_a_missing_registry(worker):
    config = source_config(parse_url("postgresql://app@127.0.0.1/shop"), "shop", "test", None)
    status, body = worker(f"POST /connector-plugins/{config['connector.class']}/config/check", config)
    assert status == 200
    assert "the Connect worker has no schema registry" in str(body["problems"])


def test_metrics_have_states_and_record_counts(worker):
    name = 'sam"ple'
    worker(f"PUT /connectors/{name}/config", {"connector.class": "Datagen", "kafka.topic": "s", "iterations": "7", "max.interval": "0"})
    worker.wait_for(name, "RUNNING", "RUNNING")

    def samples():
        families = text_string_to_metric_families(httpx.get(f"{worker.url}/metrics").text)
        return {(one.name.removeprefix("odradek_connect_"), *one.labels.values()): one.value for f in families for one in f.samples}

    wait_until(lambda: samples().get(("task_records_total", name, "0")) == 7)
    found = samples()
    assert (found["task_state", name, "0", "running"], found["task_state", name, "0", "failed"]) == (1, 0)
    assert found["connector_state", name, "running"] == found["leader",] == 1


def test_metrics_count_the_records_that_a_transformation_filters_out(worker):
    config = {"connector.class": "Datagen", "kafka.topic": "none", "iterations": "5", "max.interval": "0", "transforms": "f"}
    worker("PUT /connectors/none/config", config | {"transforms.f.type": "org.apache.kafka.connect.transforms.Filter"})

    wait_until(lambda: 'dropped_total{connector="none",task="0",reason="filtered"} 5' in httpx.get(f"{worker.url}/metrics").text)


def test_divide_and_tries_letters_still_work():
    class Dividing(SourceConnector[NoSettings]):
        @classmethod
        async def divide(cls, settings, task_count_max):
            return [*await super().divide(settings, task_count_max), {"second": "yes"}]

    class Derived(Dividing):
        pass

    assert asyncio.run(Derived.task_configs(NoSettings(), 2)) == [{}, {"second": "yes"}]
    assert SinkRun({}, tries_letters=True).is_dlq_retry
