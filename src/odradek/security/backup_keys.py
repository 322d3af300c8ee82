"""Derives the key with which a backup protects the connectors' passwords. The nodes and a restore must derive the same one."""

from __future__ import annotations

import hmac
from typing import Final

_PURPOSE: Final = b"odradek backup"


def backup_key(secret: str) -> bytes:
    """`secret` is the node password of a cluster secret, or `delegation.token.secret.key` in a cluster without one."""
    return hmac.digest(secret.encode(), _PURPOSE, "sha256")
