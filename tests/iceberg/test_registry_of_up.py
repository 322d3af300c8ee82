"""The Iceberg tables of `odradek up` use its schema registry."""

import pytest
from pyarrow import parquet

from odradek.cli.node.security_folder import USER, read_user_password, security_folder_of
from odradek.iceberg.registered_values import RegisteredValues
from odradek.serde import AvroSerde
from odradek.serde.registry_client import RegistryClient
from odradek.testing import Kafka
from tests.iceberg.test_keyed_tables import Writer
from tests.registry.registry_server import RegistryServer
from tests.support.polling import wait_until
from tests.support.regions import Region
from tests.support.shell_line import output_of, run_line

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}


@pytest.fixture(scope="module")
def url():
    with Kafka() as kafka, RegistryServer(kafka.bootstrap) as registry:
        yield registry.url


def with_registry(folder, url):
    return Writer(folder, RegisteredValues(RegistryClient(url), unwraps_events=True))


def test_table_of_bytes_keeps_its_format_when_the_node_gets_a_registry(tmp_path, url):
    # These bytes are valid UTF-8, so they get a text column.
    first, second = (AvroSerde(url, SCHEMA).serialize("orders", {"id": number}) for number in (1, 2))
    Writer(tmp_path).commit((1, first))

    writer = with_registry(tmp_path, url)
    writer.commit((2, second))

    assert sorted(writer.table.table.scan().to_arrow()["value"].to_pylist()) == [first.decode(), second.decode()]


def test_table_of_json_continues_on_a_node_without_the_registry(tmp_path, url):
    with_registry(tmp_path, url).commit((1, {"id": 1}), (2, {"id": 2}))

    writer = Writer(tmp_path)
    writer.commit((1, {"id": 3}))

    assert writer.values() == [{"id": 2}, {"id": 3}]


@pytest.mark.slow
def test_secured_node_decodes_avro_with_its_own_registry(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    warehouse, security = tmp_path / "tables", security_folder_of(tmp_path / "east")
    with Region(tmp_path, "east", services=("registry",)) as east:
        east.start("--secure", "--set", f"odradek.iceberg.warehouse={warehouse}", "--set", "odradek.iceberg.commit.interval.ms=500")
        output_of("context", "add", "east", "--replace", "-b", east.bootstrap, "--config", str(security.properties))
        east.run("topic", "create", "orders", "--set", "odradek.iceberg.enable=true")
        login = {"ssl.truststore.location": str(security.certificate), "basic.auth.user.info": f"{USER}:{read_user_password(security)}"}
        serde = AvroSerde(RegistryClient(f"https://127.0.0.1:{east.ports['registry']}", login | {"max.retries": "20"}), SCHEMA)
        value = serde.serialize("orders", {"id": 7})
        assert run_line("odradek produce orders --format raw-lines --values text --context east", value + b"\n").code == 0

        def values():
            return [row["value"] for path in warehouse.rglob("*.parquet") for row in parquet.read_table(path).to_pylist()]

        wait_until(lambda: "added records to a table" in east.process.output(), "the first commit")
        assert values() == [{"id": 7}]
