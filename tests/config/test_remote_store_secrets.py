"""Credentials in `odradek.remote.store.url` never appear in an error."""

import pytest

from odradek.base.errors import SettingError
from odradek.config.broker.settings_file import load_broker_settings
from tests.config.config_node import MINIMAL_PROPERTIES


@pytest.mark.parametrize("url", ["s3a://key:SECRET@bucket", "key:SECRET@bucket", "https://key:SECRET/1@host/bucket"])
def test_url_with_an_unknown_scheme_is_not_repeated_if_it_has_credentials(url):
    with pytest.raises(SettingError, match="it must have the form") as refused:
        load_broker_settings({**MINIMAL_PROPERTIES, "remote.log.storage.system.enable": "true", "odradek.remote.store.url": url})

    assert "SECRET" not in str(refused.value)
