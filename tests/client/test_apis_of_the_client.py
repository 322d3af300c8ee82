"""Our client has everything that a Kafka broker offers to clients, held against the table of APIs."""

from __future__ import annotations

import importlib
import pkgutil
from types import ModuleType

import odradek.client
from odradek.protocol.apis import API_BY_KEY

MESSAGES = "odradek.protocol.messages."
# Which a client could ask a broker, and ours does not.
NOT_ASKED = {
    "AlterConfigs": "IncrementalAlterConfigs has taken its place; Kafka's own client has it no more",
    "DescribeTopicPartitions": "Metadata says the same; `odradek kafka-topics` asks for eligible leaders by itself",
    **dict.fromkeys(
        (
            "InitializeShareGroupState",
            "ReadShareGroupState",
            "WriteShareGroupState",
            "DeleteShareGroupState",
            "ReadShareGroupStateSummary",
        ),
        "brokers ask each other",
    ),
}


def requests_named_in(module: ModuleType) -> set[str]:
    """The APIs whose requests a module knows, by their classes or the modules of those."""
    found = set()
    for name, value in vars(module).items():
        if isinstance(value, type) and value.__module__.startswith(MESSAGES) and name.endswith("Request"):
            found.add(name.removesuffix("Request"))
        elif isinstance(value, ModuleType) and value.__name__.startswith(MESSAGES):
            found |= requests_named_in(value)
    return found


def test_client_asks_every_api_that_brokers_offer_to_clients() -> None:
    modules = [importlib.import_module(one.name) for one in pkgutil.walk_packages(odradek.client.__path__, "odradek.client.")]
    asked = set[str]().union(*(requests_named_in(module) for module in modules))

    assert {api.name for api in API_BY_KEY.values() if api.is_on_broker} - asked == set(NOT_ASKED)
