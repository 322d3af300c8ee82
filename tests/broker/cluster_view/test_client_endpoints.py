from types import SimpleNamespace

import pytest

from odradek.broker.cluster_view.client_endpoints import ClientEndpoints, fixed_endpoints
from odradek.broker.loopback import client_addresses
from odradek.config.broker.listeners import broker_listeners, reachable_endpoints
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings


@pytest.mark.parametrize(
    ("given", "host"),
    [
        ({"listeners": "SASL_SSL://kafka-1:9092"}, "kafka-1"),
        ({"listeners": "SSL://kafka-1:9092"}, "kafka-1"),
        ({"listeners": "SSL://kafka-1:9092", "advertised.listeners": "SSL://outside:9092"}, "outside"),
        ({"listeners": "SSL://0.0.0.0:9092"}, "10.0.0.7"),
        ({"listeners": "PLAINTEXT://kafka-1:9092"}, "10.0.0.7"),
    ],
)
def test_single_broker_advertises_the_name_of_a_tls_listener(given, host):
    settings = Settings.of(BROKER_SETTINGS, given)
    (registered,) = reachable_endpoints(settings, broker_listeners(settings), {})
    broker = SimpleNamespace(node_id=1, listeners={registered.name: registered})
    context = SimpleNamespace(listener_name=registered.name, dialled_host="10.0.0.7", dialled_port=9092)

    assert ClientEndpoints(1, fixed_endpoints(settings), is_alone=lambda: True).of(broker, context) == (host, 9092)


def test_ready_line_has_the_advertised_address_of_a_wildcard_listener():
    given = {"listeners": "PLAINTEXT://0.0.0.0:0,SSL://:9093", "advertised.listeners": "PLAINTEXT://kafka-2:0"}

    assert client_addresses(Settings.of(BROKER_SETTINGS, given), {"PLAINTEXT": 4711, "SSL": 9093}) == ("kafka-2:4711", "localhost:9093")
