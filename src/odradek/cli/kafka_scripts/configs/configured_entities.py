"""The entities that `kafka-configs` selects: `--topic orders`, or the pre-2.5 form `--entity-type topics --entity-name orders`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.cli.kafka_scripts.common.script_options import Options

TOPICS: Final = "topics"
CLIENTS: Final = "clients"
USERS: Final = "users"
BROKERS: Final = "brokers"
LOGGERS: Final = "broker-loggers"
IPS: Final = "ips"
CLIENT_METRICS: Final = "client-metrics"
GROUPS: Final = "groups"
# In the order in which Kafka lists them.
TYPES: Final = (LOGGERS, TOPICS, CLIENTS, USERS, BROKERS, IPS, CLIENT_METRICS, GROUPS)
# The name of the default entity.
DEFAULT: Final = ""

_NAMED: Final[Mapping[str, str]] = {
    "topic": TOPICS,
    "client": CLIENTS,
    "user": USERS,
    "broker": BROKERS,
    "broker-logger": LOGGERS,
    "ip": IPS,
    "client-metrics": CLIENT_METRICS,
    "group": GROUPS,
}
_DEFAULTS: Final[Mapping[str, str]] = {
    "client-defaults": CLIENTS,
    "user-defaults": USERS,
    "broker-defaults": BROKERS,
    "ip-defaults": IPS,
}
TYPE_BY_OPTION: Final[Mapping[str, str]] = {**_NAMED, **_DEFAULTS}


@final
class Entities(NamedTuple):
    """One entity, or a user and a client together; there can be fewer names than types."""

    types: Sequence[str]
    names: Sequence[str]

    @property
    def first_type(self) -> str:
        return self.types[0]

    def name_of(self, kind: str) -> str | None:
        """Return the name of the entity of this type, or None if all entities of the type are selected."""
        index = self.types.index(kind)
        return self.names[index] if index < len(self.names) else None

    def completed_line(self) -> str:
        """Return the line that Kafka prints after a change."""
        if self.names[0] == DEFAULT:
            return f"Completed updating default config for {self.first_type} in the cluster."
        return f"Completed updating config for {self.first_type.removesuffix('s')} {self.names[0]}."


def entities_in(options: Options) -> Entities:
    """Return the entities that the options name. Raises OptionMistake."""
    types = [*options.values("entity-type"), *(TYPE_BY_OPTION[name] for name in options.given(TYPE_BY_OPTION))]
    # Names and defaults are matched to the types in command-line order.
    names = [value or DEFAULT for name, value in options.in_order if name in ("entity-name", "entity-default")]
    names += [options.value(name) or DEFAULT for name in options.given(_NAMED)] + [DEFAULT for _ in options.given(_DEFAULTS)]
    return Entities(types, names)
