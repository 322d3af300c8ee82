"""`kafka-configs` for user, client and IP quotas, and for SCRAM credentials."""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.cli.kafka_scripts.common.cluster_access import ClusterAccess
from odradek.cli.kafka_scripts.common.script_options import OptionMistake
from odradek.cli.kafka_scripts.configs.configured_entities import CLIENTS, DEFAULT, IPS, USERS, Entities
from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER
from odradek.client.admin.core.credential_calls import (
    ITERATIONS_DEFAULT,
    AlterCredentials,
    DescribeCredentials,
    ScramMechanism,
    ScramPassword,
)
from odradek.client.admin.core.quota_calls import CLIENT_ID, IP, USER, AlterQuotas, QuotaEntity, Quotas
from odradek.protocol.messages.describe_client_quotas import ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse

_QUOTAS: Final = ("producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate")
_CONNECTION_QUOTAS: Final = ("connection_creation_rate",)
_MECHANISMS: Final = {"SCRAM-SHA-256": ScramMechanism.SHA_256, "SCRAM-SHA-512": ScramMechanism.SHA_512}
_PASSWORD: Final = re.compile(r"(?:iterations=(-?[0-9]*),)?password=(.*)", re.DOTALL)
_SALT_BYTES: Final = 24
_PARTS: Final[Mapping[str, str]] = {USERS: USER, CLIENTS: CLIENT_ID, IPS: IP}
_SHOWN: Final[Mapping[str, str]] = {USER: "user-principal", CLIENT_ID: "client-id", IP: "ip"}
# `match_type` of DescribeClientQuotas.
_EXACT, _DEFAULT, _ANY = 0, 1, 2


async def describe_quotas(cluster: ClusterAccess, entities: Entities) -> None:
    """Print the entities' quotas and, if only users are selected, their SCRAM mechanisms. Raises ClientError."""
    for one, quotas in (await _quotas(cluster, entities)).items():
        whom = ", ".join(
            f"the default {_SHOWN[kind]}" if name is None else f"{_SHOWN[kind]} '{name}'"
            for kind, name in sorted(one, key=lambda part: list(_SHOWN).index(part[0]))
        )
        print(f"Quota configs for {whom} are {', '.join(f'{name}={value}' for name, value in quotas.items())}")
    if entities.first_type != USERS or len(entities.types) > 1 or DEFAULT in entities.names:
        return
    users = list(entities.names) or None
    found = (await cluster.ask(DescribeCredentials(users), [WHOLE_CLUSTER])).single()
    for user, credentials in found.items():
        listed = ", ".join(f"{name}=iterations={credentials[kind]}" for name, kind in _MECHANISMS.items() if kind in credentials)
        print(f"SCRAM credential configs for user-principal '{user}' are {listed}")


async def _quotas(cluster: ClusterAccess, entities: Entities) -> dict[QuotaEntity, Quotas]:
    components = []
    for kind in entities.types:
        name = entities.name_of(kind)
        match = _ANY if name is None else _DEFAULT if name == DEFAULT else _EXACT
        components.append(ComponentData(_PARTS[kind], match, name or None))
    request = DescribeClientQuotasRequest(components=components, strict=True)
    response = await cluster.request(request, DescribeClientQuotasResponse)
    return {
        tuple((part.entity_type, part.entity_name) for part in entry.entity): {one.key: one.value for one in entry.values}
        for entry in response.entries or ()
    }


async def alter_quotas(cluster: ClusterAccess, entities: Entities, added: Mapping[str, str], deleted: Sequence[str]) -> None:
    """Set and delete quotas, or a user's SCRAM credentials. Raises ClientError or OptionMistake."""
    is_user = entities.types == [USERS]
    if is_user and (set(added) | set(deleted)) & set(_MECHANISMS):
        await _alter_passwords(cluster, entities.names[0], added, deleted)
        return
    allowed = _CONNECTION_QUOTAS if entities.first_type == IPS else _QUOTAS
    for names, what in ((added, "added"), (deleted, "deleted")):
        unknown = [name for name in names if name not in allowed]
        if unknown:
            raise OptionMistake(_unexpected(entities, what, unknown, is_user=is_user))
    current = next(iter((await _quotas(cluster, entities)).values()), {})
    missing = [name for name in deleted if name not in current]
    if missing:
        raise OptionMistake(f"Invalid config(s): {','.join(missing)}")
    changes: dict[str, float | None] = {name: _number(name, value) for name, value in added.items()} | dict.fromkeys(deleted)
    entity: QuotaEntity = tuple(sorted((_PARTS[kind], entities.name_of(kind) or None) for kind in entities.types))
    (await cluster.ask(AlterQuotas({entity: changes}, is_dry_run=False), [entity])).single()


def _unexpected(entities: Entities, what: str, unknown: Sequence[str], *, is_user: bool) -> str:
    if entities.first_type == IPS:
        return (
            f"Only connection quota configs can be {what} for 'ips' using --bootstrap-server. Unexpected config names: {', '.join(unknown)}"
        )
    which = "quota and SCRAM credential configs" if is_user else "quota configs"
    whom = USERS if is_user else CLIENTS
    return f"Only {which} can be {what} for '{whom}' using --bootstrap-server. Unexpected config names: {','.join(unknown)}"


def _number(name: str, value: str) -> float:
    try:
        return float(value)
    except ValueError:
        raise OptionMistake(f"Cannot parse quota configuration value for {name}: {value}") from None


async def _alter_passwords(cluster: ClusterAccess, user: str, added: Mapping[str, str], deleted: Sequence[str]) -> None:
    if user == DEFAULT:
        raise OptionMistake(
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server."
        )
    if not set(added) | set(deleted) <= set(_MECHANISMS):
        raise OptionMistake("Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.")
    passwords = []
    for name, value in added.items():
        found = _PASSWORD.fullmatch(value)
        if found is None:
            # Unlike Kafka, omit the value, because it may contain the password.
            raise OptionMistake(f"Invalid credential property {name}", "write [iterations=8192,password=SECRET] or [password=SECRET]")
        iterations = int(found[1]) if found[1] not in (None, "", "-1") else ITERATIONS_DEFAULT
        if iterations < ITERATIONS_DEFAULT:
            raise OptionMistake(f"Iterations {iterations} is less than the minimum {ITERATIONS_DEFAULT} required for {name}")
        salt = secrets.token_bytes(_SALT_BYTES)
        passwords.append(ScramPassword(user=user, mechanism=_MECHANISMS[name], password=found[2], salt=salt, iterations=iterations))
    call = AlterCredentials(passwords, [(user, _MECHANISMS[name]) for name in deleted])
    (await cluster.ask(call, [user])).single()
