"""Reads a user's groups from the claims of an OIDC token.

A token that does not list its groups must not escape a group's denial, so they then count as unknown. Entra ID omits them if there are
more than 200, and a client of Okta or Keycloak can omit the scope that adds them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from odradek.security.roles import UNKNOWN_GROUPS, Groups

# A claim that is one string with such a character may be one group, or several that the provider has joined.
_LIST_SYNTAX: Final = re.compile(r"[\s,;|\[]")


def groups_in(claims: Mapping[str, object], claim_name: str) -> Groups:
    """`claim_name` is the name of a claim, or a path such as `realm_access.roles`."""
    value = claims[claim_name] if claim_name in claims else _nested(claims, claim_name.split("."))
    listed = [value] if isinstance(value, str) else value
    if not isinstance(listed, list):
        return UNKNOWN_GROUPS
    names = {name for name in listed if isinstance(name, str)}
    # Keycloak writes a group's path by default, as in `/finance`.
    names |= {name.removeprefix("/") for name in names}
    is_joined = isinstance(value, str) and _LIST_SYNTAX.search(value) is not None
    is_whole = all(isinstance(name, str) for name in listed) and not is_joined and not _has_more_groups(claims, claim_name)
    return frozenset(names) if is_whole else UNKNOWN_GROUPS | names


def _nested(claims: object, path: list[str]) -> object:
    for name in path:
        claims = claims.get(name) if isinstance(claims, Mapping) else None
    return claims


def _has_more_groups(claims: Mapping[str, object], claim_name: str) -> bool:
    """`_claim_names` lists the claims whose values are elsewhere (OpenID Connect Core, 5.6.2). `hasgroups` is Entra ID's short form."""
    elsewhere = claims.get("_claim_names")
    is_distributed = isinstance(elsewhere, Mapping) and claim_name in elsewhere
    return is_distributed or (claim_name == "groups" and bool(claims.get("hasgroups")))
