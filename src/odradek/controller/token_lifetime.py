"""Delegation token lifetimes and expiry. Every controller checks for expired tokens, but few ever create one."""

from __future__ import annotations

from typing import final

from odradek.base.quick_dataclass import dataclass
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.internal_records.metadata import RemoveDelegationTokenRecord


@final
@dataclass(frozen=True, slots=True)
class TokenRules:
    """The `delegation.token.*` settings. Tokens are disabled without a secret key."""

    secret_key: str | None = None
    expiry_ms: int = 86_400_000
    lifetime_ms_max: int = 604_800_000
    check_interval_ms: int = 3_600_000


def expired_tokens(image: MetadataImage, now_ms: int) -> list[MetadataRecord]:
    """Return the records that remove expired tokens."""
    tokens = image.delegation_tokens.tokens.values()
    return [RemoveDelegationTokenRecord(token_id=token.token_id) for token in tokens if token.expiration_timestamp_ms < now_ms]
