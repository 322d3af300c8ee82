"""A drop-in replacement for testcontainers' `KafkaContainer` that needs no container. A test changes only its import.

from odradek.testing import KafkaContainer

with KafkaContainer() as kafka:
    consumer = Consumer({"bootstrap.servers": kafka.get_bootstrap_server()})
"""

from __future__ import annotations

from types import TracebackType
from typing import Final, Self, final

from odradek.testing.kafka import HOST, Kafka
from odradek.testing.node_log import NodeLog

PORT: Final = 9093
_KAFKA_PORT: Final = 9092
# `KAFKA_NUM_PARTITIONS` is `num.partitions`, as in the images of Apache Kafka and Confluent.
_SETTING_PREFIX: Final = "KAFKA_"
# These configure the listeners, quorum, directories and JVM of an image, and are ignored.
_OF_THE_IMAGE: Final = (
    "KAFKA_LISTENER",
    "KAFKA_ADVERTISED_",
    "KAFKA_CONTROLLER_",
    "KAFKA_INTER_BROKER_",
    "KAFKA_PROCESS_ROLES",
    "KAFKA_NODE_ID",
    "KAFKA_BROKER_ID",
    "KAFKA_LOG_DIR",
    "KAFKA_ZOOKEEPER_",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_",
    "KAFKA_OPTS",
    "KAFKA_LOG4J",
)


@final
class KafkaContainer:
    """The methods of testcontainers' class that tests use. The image and Docker's options are accepted and ignored."""

    def __init__(self, image: str = "", port: int = PORT, **_docker_options: object) -> None:
        self.port = port
        self._environment: dict[str, str] = {}
        self._kafka: Kafka | None = None
        self._host_port = 0
        self._log: NodeLog | None = None

    def with_env(self, key: str, value: str) -> Self:
        """Set a broker setting in the form that the images use: `KAFKA_NUM_PARTITIONS` is `num.partitions`."""
        self._environment[key] = str(value)
        return self

    def with_kraft(self) -> Self:
        """Has no effect: the broker always uses KRaft."""
        return self

    def with_cluster_id(self, cluster_id: str) -> Self:
        """Has no effect."""
        return self

    def with_name(self, name: str) -> Self:
        """Has no effect: there is no container to name."""
        return self

    def with_exposed_ports(self, *ports: int | str) -> Self:
        """Has no effect: the broker's one client port is always reachable."""
        return self

    def with_bind_ports(self, container: int | str, host: int | str | None = None) -> Self:
        """Listen on port `host`, if `container` is the client port. Other ports of an image, such as JMX, do not exist here."""
        if int(str(container).removesuffix("/tcp")) in (self.port, _KAFKA_PORT):
            self._host_port = int(host or 0)
        return self

    def start(self, timeout: float = 0) -> Self:
        """Start the broker. It is ready when this returns."""
        kafka = Kafka(_settings(self._environment), port=self._host_port)
        (node,) = kafka.nodes.values()
        log = self._log = NodeLog(lambda: node.thread_id)
        log.attach()
        try:
            self._kafka = kafka.start()
        except BaseException:
            log.detach()
            raise
        # Tests wait for these words, which Apache Kafka logs when it is ready.
        log.lines.append(f"[KafkaServer id={node.node_id}] started: Kafka Server started at {kafka.bootstrap}")
        return self

    def stop(self, force: bool = True, delete_volume: bool = True) -> None:
        """Stop the broker and discard its data."""
        if self._log is not None:
            self._log.detach()
        if self._kafka is not None:
            self._kafka.stop()
            self._kafka = None

    def get_logs(self) -> tuple[bytes, bytes]:
        """Return the broker's log as stdout, and an empty stderr. The level of the logger `odradek` decides which lines it has."""
        if self._log is None:
            raise RuntimeError("the broker is not started: use `with KafkaContainer() as kafka`, or `start()`")
        return "".join(f"{line}\n" for line in list(self._log.lines)).encode(), b""

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.stop()

    def get_bootstrap_server(self) -> str:
        """The address for `bootstrap.servers`."""
        if self._kafka is None:
            raise RuntimeError("the broker is not started: use `with KafkaContainer() as kafka`, or `start()`")
        return self._kafka.bootstrap

    def get_container_host_ip(self) -> str:
        return HOST

    def get_exposed_port(self, port: int) -> int:
        return int(self.get_bootstrap_server().rpartition(":")[2])


def _settings(environment: dict[str, str]) -> dict[str, str]:
    return {
        name.removeprefix(_SETTING_PREFIX).lower().replace("_", "."): value
        for name, value in environment.items()
        if name.startswith(_SETTING_PREFIX) and not name.startswith(_OF_THE_IMAGE)
    }
