"""The URLs of the targets that are not relational databases."""

import pytest

from odradek.base.errors import SettingError
from odradek.changes.target_url import is_target_url, parse_target_url
from odradek.config.redaction import redacted_config

CLICKHOUSE = {"connector.class": "clickhouse-sink", "hostname": "h", "port": "8123", "ssl": "false", "database": "default"}
SEARCH = {"connector.class": "elasticsearch-sink", "connection.timeout.ms": "10000", "read.timeout.ms": "60000"}
REDIS = {"connector.class": "redis-sink", "redis.hosts": "h:6379", "redis.database": "0", "redis.cluster": "false", "redis.tls": "false"}
BASIC = {"http.authorization.type": "static", "http.headers.authorization": "Basic dTpTRUNSRVQ="}


@pytest.mark.parametrize(
    ("url", "config", "name"),
    [
        ("clickhouse://h", CLICKHOUSE, None),
        ("clickhouse://u:SECRET%40@h/d/a%2Fb", CLICKHOUSE | {"database": "d", "username": "u", "password": "SECRET@"}, "a/b"),
        ("clickhouse://h:8443", CLICKHOUSE | {"port": "8443", "ssl": "true"}, None),
        ("clickhouse://h:8443?ssl=false", CLICKHOUSE | {"port": "8443"}, None),
        ("jdbc:ch://h?secure=true&password=SECRET", CLICKHOUSE | {"port": "8443", "ssl": "true", "password": "SECRET"}, None),
        (
            "clickhouses://[::1]?sslrootcert=/ca",
            CLICKHOUSE | {"hostname": "[::1]", "port": "8443", "ssl": "true", "tls.ca.file": "/ca"},
            None,
        ),
        ("opensearch://a,b:9201/orders", SEARCH | {"connection.url": "http://a:9200,http://b:9201"}, "orders"),
        ("elasticsearch+https://h?api_key=SECRET", SEARCH | {"connection.url": "https://h:9200", "connection.api.key": "SECRET"}, None),
        ("redis://:SECRET@h/2?prefix=shop", REDIS | {"redis.database": "2", "redis.password": "SECRET"}, "shop"),
        ("rediss://h?cluster=true&sslmode=require", REDIS | {"redis.cluster": "true", "redis.tls": "true", "tls.mode": "require"}, None),
        ("iceberg:///my%20lake?table=t", {"connector.class": "iceberg-sink", "iceberg.warehouse": "/my lake"}, "t"),
        (
            "iceberg+https://id:SECRET@h/api/?warehouse=w",
            {
                "connector.class": "iceberg-sink",
                "iceberg.catalog": "https://h/api",
                "iceberg.warehouse": "w",
                "iceberg.credential": "id:SECRET",
            },
            None,
        ),
        ("https://h/p?to=a@b&SECRET", {"connector.class": "http-sink", "http.url": "https://h/p?to=a@b&SECRET"}, None),
        (
            "https://u:SECRET@h#sslrootcert=/ca",
            {"connector.class": "http-sink", "http.url": "https://h", "tls.ca.file": "/ca"} | BASIC,
            None,
        ),
    ],
)
def test_a_url_gives_the_settings_of_its_connector_and_marks_its_secrets(url, config, name):
    target = parse_target_url(url)
    assert is_target_url(url)
    assert (target.config, target.name) == (config, name)
    assert "SECRET" not in repr(target)
    assert {setting for setting, value in config.items() if "SECRET" in value or "Basic" in value} <= set(target.secret_settings)


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("ftp://u:SECRET@h", "unknown scheme"),
        ("clickhouse://u:a/SECRET@h", "Percent-encode"),
        ("redis://u:a#SECRET@h", "Percent-encode"),
        ("https://u:SECRET/x@h", "invalid host"),
        ("clickhouse://h?password=a&SECRET=b", "an unknown option"),
        ("clickhouse://h?compress=1", "the unknown option compress"),
        ("clickhouse://h/a/b/c", "invalid path"),
        ("clickhouse://a,b", "several hosts"),
        ("clickhouse://h:70000", "invalid host or port"),
        ("clickhouse://u:SECRET%20@h", "with a space"),
        ("clickhouse://u:SECRET%0A@h", "control character"),
        ("opensearch+http://h?sslrootcert=/ca", "disagree"),
        ("rediss://h?ssl=false", "disagree"),
        ("redis://h?sslmode=prefer", "sslmode"),
        ("redis://h/orders", "database number"),
        ("redis://a,b/1", "Redis Cluster"),
        ("iceberg://", "directory"),
        ("iceberg+file://data/lake", "absolute directory"),
        ("iceberg:///lake?token=SECRET", "directory"),
    ],
)
def test_an_invalid_url_is_rejected_without_being_quoted(url, message):
    with pytest.raises(SettingError, match=message) as raised:
        parse_target_url(url)
    assert "secret" not in str(raised.value).lower()


def test_the_url_of_a_relational_database_is_not_one_of_these():
    assert not any(map(is_target_url, ("postgresql://h/d", "mysql://h/d", "host=h", "redis")))


def test_the_connector_of_a_webhook_is_shown_without_its_path_and_query():
    config = {**parse_target_url("https://h/SECRET?k=SECRET").config, "copy.id": "1"}
    assert redacted_config(config)["http.url"] == "https://h/[hidden]"
