"""The producer settings of a source that `CREATE SOURCE` configures."""

from dataclasses import replace

from odradek.changes.database_url import parse_url
from odradek.changes.source_config import source_config
from odradek.connect.cdc.postgres.source import PostgresChanges
from odradek.connect.client_settings import ClientSettings
from odradek.connect.core.override_policy import ALLOWLIST, POLICY
from odradek.connect.plugin.settings import settings_from


def test_source_compresses_under_the_override_allowlist_of_release_0_4():
    config = source_config(parse_url("postgresql://reader@localhost/shop"), "shop", "unique")
    client = ClientSettings({POLICY: "Allowlist", ALLOWLIST: "max.request.size"}).of_connector(config)
    settings = settings_from(PostgresChanges.settings_class, config)

    assert client.producer(PostgresChanges.producer_defaults(settings))["compression.type"] == "gzip"
    assert PostgresChanges.producer_defaults(replace(settings, snapshot_while_streaming=False)) == {}
