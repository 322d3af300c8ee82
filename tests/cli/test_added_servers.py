"""A SQL server or Connect worker that is started with a context uses its login for the context's registry, and for no other."""

from argparse import Namespace

import pytest

from odradek.cli.connect.serving import _config
from odradek.cli.sql.engine_options import context_registry

REGISTRY = "https://registry.example:8081"
LOGIN = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.username": "ada", "sasl.password": "secret"}
CLIENT = LOGIN | {"schema.registry.url": REGISTRY}
CONTEXT = {"bootstrap": "kafka:9092", "client_settings": CLIENT, "context_settings": CLIENT | {"bootstrap.servers": "kafka:9092"}}


@pytest.mark.parametrize(("url", "login"), [(REGISTRY, "ada:secret"), ("https://other.example", None)])
def test_sql_server(url, login):
    settings = context_registry(Namespace(**CONTEXT), {"ksql.schema.registry.url": url})
    assert settings.get("ksql.schema.registry.basic.auth.user.info") == login


@pytest.mark.parametrize(
    ("given", "login"),
    [
        ([], "ada:secret"),
        (["schema.registry.basic.auth.user.info=own:login"], "own:login"),
        (["schema.registry.url=https://other.example"], None),
    ],
)
def test_connect_worker(given, login):
    config = _config(Namespace(config=None, set=given, **CONTEXT))
    assert config.get("schema.registry.basic.auth.user.info") == login
