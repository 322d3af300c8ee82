"""Keeps the denials of roles and groups out of a cluster with nodes that would ignore them, and such nodes out of a cluster with them.

Apache Kafka and Odradek 0.7.0 match only users. For a role's permission they are stricter than we are, but they would let a member escape
its denial. Controllers count too, because they authorize the requests that brokers forward.
"""

from __future__ import annotations

from collections.abc import Collection

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.controller.refusal import Refusal
from odradek.metadata.feature_levels import ROLE_SUPPORT
from odradek.metadata.image import MetadataImage
from odradek.protocol.messages.broker_registration import BrokerRegistrationRequest
from odradek.protocol.messages.create_acls import AclCreation
from odradek.security.acl import Permission
from odradek.security.roles import ignored_denial_text, is_shared


def refusal_of_denial(image: MetadataImage, creation: AclCreation, voter_ids: Collection[int]) -> Refusal | None:
    if creation.permission_type != Permission.DENY or not is_shared(creation.principal):
        return None
    voters = [controller for controller in image.cluster.controllers.values() if controller.node_id in voter_ids]
    node_ids = [broker.node_id for broker in image.cluster.brokers.values() if ROLE_SUPPORT not in broker.supported_features]
    node_ids += [controller.node_id for controller in voters if ROLE_SUPPORT not in controller.supported_features]
    if not node_ids:
        return None
    return Refusal(ErrorCode.POLICY_VIOLATION, ignored_denial_text(min(node_ids), creation.principal))


def check_new_broker(image: MetadataImage, request: BrokerRegistrationRequest) -> None:
    """A broker that was registered like this before may restart, as during an upgrade. Raises RequestRefused."""
    if any(feature.name == ROLE_SUPPORT for feature in request.features):
        return
    existing = image.cluster.brokers.get(request.broker_id)
    if existing is not None and ROLE_SUPPORT not in existing.supported_features:
        return
    for entry in image.acls.entries.values():
        if entry.permission_type == Permission.DENY and is_shared(entry.principal):
            raise RequestRefused(
                ErrorCode.INVALID_REGISTRATION,
                f"Broker {request.broker_id} runs Apache Kafka or an older Odradek, and would ignore the deny ACLs for {entry.principal}. "
                "Replace the deny ACLs of roles and groups with those of users first.",
            )
