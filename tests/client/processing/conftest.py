"""These tests use the node of the consumer's tests, which pytest finds as an imported fixture."""

from tests.client.consumer.conftest import node  # noqa: F401
