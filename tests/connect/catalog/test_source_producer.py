"""The producer settings of a source that `CREATE SOURCE` configures."""

from odradek.changes.database_url import parse_url
from odradek.changes.source_config import source_config
from odradek.connect.client_settings import ClientSettings
from odradek.connect.core.override_policy import ALLOWLIST, POLICY
from odradek.connect.tasks.source_writing import producer_defaults


def test_source_compresses_under_the_override_allowlist_of_release_0_4():
    config = source_config(parse_url("postgresql://reader@localhost/shop"), "shop", "unique")
    client = ClientSettings({POLICY: "Allowlist", ALLOWLIST: "max.request.size"}).of_connector(config)

    assert client.producer(producer_defaults(client.connector))["compression.type"] == "gzip"
    assert "compression.type" not in producer_defaults({})
