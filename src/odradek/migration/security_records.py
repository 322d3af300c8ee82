"""Converts ACLs, SCRAM credentials, client quotas and delegation tokens from znodes to metadata records. Pure."""

from __future__ import annotations

import base64
from collections.abc import Iterator, Mapping
from enum import IntEnum
from typing import Final
from urllib.parse import unquote_plus

from odradek.metadata.record_codec import MetadataRecord
from odradek.migration.derived_ids import derived_id
from odradek.migration.findings import Findings
from odradek.migration.znodes import ACLS, DEFAULT_ENTITY, Tree, parsing
from odradek.protocol.internal_records.metadata import (
    AccessControlEntryRecord,
    ClientQuotaRecord,
    DelegationTokenRecord,
    EntityData,
    UserScramCredentialRecord,
)
from odradek.security.acl import AclOperation, PatternType, Permission, ResourceKind
from odradek.security.sasl.scram_credential import NUMBER_BY_MECHANISM

_ACL_ROOTS: Final = {ACLS: PatternType.LITERAL, "/kafka-acl-extended/prefixed": PatternType.PREFIXED}
_CLIENT_QUOTAS: Final = frozenset({"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"})
_IP_QUOTAS: Final = frozenset({"connection_creation_rate"})
_TOKENS: Final = "/delegation_token/tokens"


def acl_records(tree: Tree, cluster_id: str, findings: Findings) -> Iterator[MetadataRecord]:
    """Yield one record for each distinct ACL."""
    for root, pattern_type in _ACL_ROOTS.items():
        for kind in tree.children(root):
            for name in _descendants(tree, f"{root}/{kind}"):
                path = f"{root}/{kind}/{name}"
                with parsing(path):
                    entries = {
                        (acl["principal"], acl["host"], _code(AclOperation, acl["operation"]), _code(Permission, acl["permissionType"]))
                        for acl in tree.document(path).get("acls", ())
                    }
                    records = [
                        AccessControlEntryRecord(
                            id=derived_id(cluster_id, path, principal, host, operation, permission),
                            resource_type=_code(ResourceKind, kind),
                            resource_name=name,
                            pattern_type=int(pattern_type),
                            principal=principal,
                            host=host,
                            operation=operation,
                            permission_type=permission,
                        )
                        for principal, host, operation, permission in sorted(entries)
                    ]
                if records and "/" in name:
                    findings.notices.append(
                        f"the ACLs of {kind} {name} will be enforced; the old brokers ignored them after a restart, because of the slash"
                    )
                yield from records


def _descendants(tree: Tree, path: str) -> Iterator[str]:
    for name in tree.children(path):
        yield name
        yield from (f"{name}/{below}" for below in _descendants(tree, f"{path}/{name}"))


def _code(enumeration: type[IntEnum], name: str) -> int:
    """The code of a name such as `DescribeConfigs`. ANY is valid only in filters."""
    codes = {member.name.replace("_", ""): int(member) for member in enumeration if member.name != "ANY"}
    return codes[name.upper().replace("_", "")]


def user_and_quota_records(tree: Tree, findings: Findings) -> Iterator[MetadataRecord]:
    """Yield SCRAM credentials and quotas. ZooKeeper stores both of a user in the same znode."""
    for user in tree.children("/config/users"):
        path = f"/config/users/{user}"
        config = tree.config(path)
        for mechanism in NUMBER_BY_MECHANISM:
            if mechanism in config:
                yield _credential(path, unquote_plus(user), mechanism, config.pop(mechanism))
        yield from _quotas(path, {"user": user}, config, findings)
        for client in tree.children(f"{path}/clients"):
            below = f"{path}/clients/{client}"
            yield from _quotas(below, {"user": user, "client-id": client}, tree.config(below), findings)
    for root, entity_type in (("/config/clients", "client-id"), ("/config/ips", "ip")):
        for name in tree.children(root):
            yield from _quotas(f"{root}/{name}", {entity_type: name}, tree.config(f"{root}/{name}"), findings)


def _credential(path: str, user: str, mechanism: str, text: str) -> UserScramCredentialRecord:
    with parsing(path):
        fields = dict(item.split("=", 1) for item in text.split(","))
        return UserScramCredentialRecord(
            name=user,
            mechanism=NUMBER_BY_MECHANISM[mechanism],
            salt=base64.b64decode(fields["salt"], validate=True),
            stored_key=base64.b64decode(fields["stored_key"], validate=True),
            server_key=base64.b64decode(fields["server_key"], validate=True),
            iterations=int(fields["iterations"]),
        )


def _quotas(path: str, names: Mapping[str, str], config: Mapping[str, str], findings: Findings) -> Iterator[ClientQuotaRecord]:
    entity = [
        EntityData(entity_type=kind, entity_name=None if name == DEFAULT_ENTITY else unquote_plus(name)) for kind, name in names.items()
    ]
    for key, text in config.items():
        if key not in (_IP_QUOTAS if "ip" in names else _CLIENT_QUOTAS):
            findings.blockers.append(f"{path} has the unknown quota {key}; delete it with kafka-configs")
            continue
        with parsing(path):
            value = float(text)
        yield ClientQuotaRecord(entity=entity, key=key, value=value, remove=False)


def token_records(tree: Tree) -> Iterator[MetadataRecord]:
    """Yield the delegation tokens. They stay valid because their HMAC depends only on the token id and the brokers' secret key."""
    for token_id in tree.children(_TOKENS):
        path = f"{_TOKENS}/{token_id}"
        token = tree.document(path)
        with parsing(path):
            record = DelegationTokenRecord(
                owner=unquote_plus(token["owner"]),
                requester=unquote_plus(token.get("tokenRequester", token["owner"])),
                renewers=[unquote_plus(renewer) for renewer in token["renewers"]],
                issue_timestamp=int(token["issueTimestamp"]),
                max_timestamp=int(token["maxTimestamp"]),
                expiration_timestamp=int(token["expiryTimestamp"]),
                token_id=token["tokenId"],
            )
        yield record
