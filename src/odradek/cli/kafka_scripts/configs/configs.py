"""`kafka-configs`: describes and alters topic, broker, group and client metrics configs, quotas and SCRAM credentials (`ConfigCommand`)."""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping
from typing import Final

from odradek.base.errors import OdradekError
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster, properties_in
from odradek.cli.kafka_scripts.common.kafka_wording import sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.configs.configured_entities import (
    BROKERS,
    CLIENTS,
    DEFAULT,
    IPS,
    LOGGERS,
    TOPICS,
    TYPE_BY_OPTION,
    TYPES,
    USERS,
    Entities,
    entities_in,
)
from odradek.cli.kafka_scripts.script import FAILED, Script

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

--describe  print overrides; with --all, defaults too
--alter  change settings
--all  for --describe
--add-config NAME=VALUE,...  settings; put a value with commas in brackets: cleanup.policy=[compact,delete]
--add-config-file FILE  read them from a file
--delete-config NAME,...  settings to reset to the default entity of the type; can be repeated

--topic TOPIC  settings of a topic
--broker ID  of a broker
--broker-defaults  of all brokers
--broker-logger ID  the log levels of a broker
--group ID  of a group
--client-metrics NAME  a client metrics subscription
--user NAME  quotas and SCRAM passwords of a user, with --client, of one client of that user
--user-defaults  default user quotas
--client ID  quotas of a client
--client-defaults  default client quotas
--ip ADDRESS  connection quota of an IP address
--ip-defaults  default connection quota

--entity-type TYPE  the same in Kafka's older form: topics, brokers, ...
--entity-name NAME  the entity name
--entity-default  the default entity of the type
""")
_NAME: Final = re.compile(r"[a-zA-Z0-9._-]*")
# Matches only outside brackets. It is appended to a comma or an equals sign.
_OUTSIDE: Final = r"(?=[^\]]*(?:\[|$))"
_CONNECTED: Final = "--bootstrap-server or --bootstrap-controller"


def run(options: Options) -> int:
    entities = check(options)
    added, deleted = _added(options), _deleted(options)

    async def work(cluster: ClusterAccess) -> int:
        is_quota = entities.first_type in (USERS, CLIENTS, IPS)
        if options.has("alter"):
            if is_quota:
                from odradek.cli.kafka_scripts.configs.quota_configs import alter_quotas

                await alter_quotas(cluster, entities, added, deleted)
            else:
                from odradek.cli.kafka_scripts.common.service_state import ServiceState
                from odradek.cli.kafka_scripts.configs.resource_configs import alter_resource

                if entities.first_type == TOPICS:
                    changes = {**added, **dict.fromkeys(deleted)}
                    await ServiceState(cluster, options).check_alteration(entities.names, partitions=None, settings=changes)
                await alter_resource(cluster, entities, added, deleted)
            print(entities.completed_line())
        elif is_quota:
            from odradek.cli.kafka_scripts.configs.quota_configs import describe_quotas

            await describe_quotas(cluster, entities)
        else:
            from odradek.cli.kafka_scripts.configs.resource_configs import describe_resources

            await describe_resources(cluster, entities, is_all=options.has("all"))
        return 0

    try:
        return on_cluster(options, work)
    except OdradekError as error:
        # Redact passwords, which Kafka's script would print.
        words = re.sub(r"password=[^\]]*", "password=...", " ".join(options.words))
        print(f"Error while executing config command with args '{words}'\n  why:  {sentence(error)}", file=sys.stderr)
        return FAILED


def check(options: Options) -> Entities:
    """Return the selected entities. Raises OptionMistake if options are missing or conflict."""
    if len(options.given(("alter", "describe"))) != 1:
        raise OptionMistake("Command must include exactly one action: --describe, --alter")
    options.refuse_with("describe", ["add-config", "delete-config"])
    entities = entities_in(options)
    types = list(entities.types)
    twice = [one for index, one in enumerate(types) if one in types[:index]]
    if twice:
        raise OptionMistake(f"Duplicate entity type(s) specified: {','.join(twice)}")
    if not options.has(BOOTSTRAP):
        raise OptionMistake(f"Either {_CONNECTED} must be specified.")
    for one in types:
        if one not in TYPES:
            allowed = ", ".join(TYPES)
            raise OptionMistake(f"Invalid entity type {one}, the entity type must be one of {allowed} with a {_CONNECTED} argument")
    if not types:
        raise OptionMistake("At least one entity type must be specified")
    if len(types) > 1 and set(types) != {USERS, CLIENTS}:
        raise OptionMistake("Only 'users' and 'clients' entity types may be specified together")
    if options.given(("entity-type", "entity-name", "entity-default")) and options.given(TYPE_BY_OPTION):
        raise OptionMistake("--entity-{type,name,default} should not be used in conjunction with specific entity flags")
    _check_names(options, entities)
    return entities


def _check_names(options: Options, entities: Entities) -> None:
    first = entities.first_type
    named = [name for name in entities.names if name != DEFAULT]
    if first in (BROKERS, LOGGERS):
        for name in named:
            if re.fullmatch(r"[0-9]+", name) is None:
                raise OptionMistake(f"The entity name for {first} must be a valid integer broker id, but it is: {name}")
    if first == LOGGERS and not named:
        raise OptionMistake(f"An entity name must be specified with --{'alter' if options.has('alter') else 'describe'} of {first}")
    if not options.has("alter"):
        return
    if first in (USERS, CLIENTS, BROKERS, IPS):
        if not entities.names:
            raise OptionMistake("An entity-name or default entity must be specified with --alter of users, clients, brokers or ips")
    elif not named:
        raise OptionMistake(f"An entity name must be specified with --alter of {first}")
    if len(options.given(("add-config", "add-config-file"))) > 1:
        raise OptionMistake("Only one of --add-config or --add-config-file must be specified")
    if not options.given(("add-config", "add-config-file", "delete-config")):
        raise OptionMistake("At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter")
    if len(entities.types) != len(entities.names):
        raise OptionMistake("An entity name must be specified for every entity type")


def _added(options: Options) -> Mapping[str, str]:
    """Return the settings to add. Raises OptionMistake."""
    added = dict(properties_in(options.value("add-config-file")))
    text = options.value("add-config")
    if text is not None:
        pairs = [re.split(rf"\s*=\s*{_OUTSIDE}", one) for one in re.split(rf",{_OUTSIDE}", text)]
        if any(len(pair) != 2 for pair in pairs):
            raise OptionMistake(
                'Invalid entity config: all configs to be added must be in the format "key=val" or  "key=[val1,val2]" '
                "to group values which contain commas."
            )
        added |= {name.strip(): re.sub(r"[\[\]]", "", value).strip() for name, value in pairs}
    for name in added:
        if _NAME.fullmatch(name) is None:
            raise OptionMistake(f"Invalid character found for config key: {name}")
    return added


def _deleted(options: Options) -> list[str]:
    return [name.strip() for text in options.values("delete-config") for name in text.split(",")]


SCRIPT: Final = Script(
    name="kafka-configs",
    summary="Describes and changes settings, quotas and SCRAM passwords.",
    options=OPTIONS,
    examples=(
        "kafka-configs --bootstrap-server 127.0.0.1:9092 --describe --topic orders --all",
        "kafka-configs --bootstrap-server 127.0.0.1:9092 --alter --topic orders --add-config retention.ms=86400000",
    ),
    run=run,
)
