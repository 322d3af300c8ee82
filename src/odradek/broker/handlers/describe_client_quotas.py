"""DescribeClientQuotas (key 48): the quotas of users, client ids and IP addresses, from the metadata (KIP-546).

`broker/access` enforces them.

Version 1: flexible (KIP-482).
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.describe_client_quotas import (
    ComponentData,
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
    EntityData,
    EntryData,
    ValueData,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext

USER, CLIENT_ID, IP = "user", "client-id", "ip"
# The match types: an exact name, the default entity, or any name.
EXACT, DEFAULT, SPECIFIED = 0, 1, 2
MATCH_NAMES: Final = {EXACT: "MATCH_TYPE_EXACT", DEFAULT: "MATCH_TYPE_DEFAULT", SPECIFIED: "MATCH_TYPE_SPECIFIED"}


@dataclass(slots=True)
class _Filter:
    """The required name for each entity type (None is the default entity), and the types that match any name."""

    names: dict[str, str | None] = field(default_factory=dict)
    types: set[str] = field(default_factory=set)

    def mentions(self, entity_types: Collection[str]) -> bool:
        return any(entity_type in self.names or entity_type in self.types for entity_type in entity_types)


def handle(node: Node, request: DescribeClientQuotasRequest, context: RequestContext) -> DescribeClientQuotasResponse:
    """Return every entity that matches all components of the filter."""
    wanted = _Filter()
    for component in request.components:
        complaint = _take(component, wanted)
        if complaint is not None:
            code = ErrorCode.UNSUPPORTED_VERSION if component.entity_type not in ("", USER, CLIENT_ID, IP) else ErrorCode.INVALID_REQUEST
            return DescribeClientQuotasResponse(error_code=code, error_message=complaint, entries=None)
    if wanted.mentions([IP]) and wanted.mentions([USER, CLIENT_ID]):
        complaint = (
            "Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component."
        )
        return DescribeClientQuotasResponse(error_code=ErrorCode.INVALID_REQUEST, error_message=complaint, entries=None)
    found = node.image.client_quotas.matching(wanted.names, wanted.types, is_strict=request.strict)
    return DescribeClientQuotasResponse(
        entries=[
            EntryData(
                entity=[EntityData(part.entity_type, part.entity_name) for part in sorted(entity, key=lambda part: part.entity_type)],
                values=[ValueData(key, value) for key, value in sorted(values.items())],
            )
            for entity, values in found
        ]
    )


def _take(component: ComponentData, wanted: _Filter) -> str | None:
    """Add a component to the filter. Returns an error message if it is invalid."""
    entity_type, match_type, name = component.entity_type, component.match_type, component.match
    if not entity_type:
        return "Invalid empty entity type."
    if wanted.mentions([entity_type]):
        return f"Entity type {entity_type} cannot appear more than once in the filter."
    if entity_type not in (USER, CLIENT_ID, IP):
        return f"Unsupported entity type {entity_type}"
    if match_type not in MATCH_NAMES:
        return f"Unknown match type {match_type}"
    if match_type == EXACT and name is None:
        return f"Request specified {MATCH_NAMES[match_type]}, but set match string to null."
    if match_type != EXACT and name is not None:
        return f"Request specified {MATCH_NAMES[match_type]}, but also specified a match string."
    if match_type == SPECIFIED:
        wanted.types.add(entity_type)
    else:
        wanted.names[entity_type] = name
    return None
