"""The Apache Kafka release whose protocol, files and tools Odradek matches. The tests and benchmarks compare with the same release."""

from typing import Final

KAFKA_VERSION: Final = "4.4.0"
# The version without its patch level, as `--release-version` takes it.
KAFKA_RELEASE: Final = KAFKA_VERSION.rpartition(".")[0]
