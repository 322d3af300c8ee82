from tests.client.consumer.conftest import node  # noqa: F401
