"""Decides which copies wait for a blocked one, because their rows could violate a foreign key without its rows. This module is pure.

A copy's *links* are the target's ids of its table, and of each table that shares a foreign key with it. For example, `items` refers to
`orders`, which refers to `users`, and `comments` refers to `posts`. While `users` is blocked, only `orders` and `items` wait.

    links = {"users": {1, 2}, "orders": {1, 2, 3}, "items": {2, 3}, "posts": {4, 5}, "comments": {4, 5}}
    waiting_for(["users"], ["orders", "items", "posts", "comments"], links)    # {"orders", "items"}
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from odradek.connect.plugin.row_target import StoredCopy

# Shared by all copies with foreign keys in a target that does not report their tables.
_UNKNOWN_TABLES: Final = frozenset({-1})


def links_of(stored: StoredCopy | None) -> frozenset[int]:
    if stored is None:
        return frozenset()
    return _UNKNOWN_TABLES if stored.is_linked and not stored.links else stored.links


def waiting_for(blocked: Collection[str], linked: Collection[str], links: Mapping[str, frozenset[int]]) -> set[str]:
    """Return those of the `linked` copies that wait. A copy that `links` lacks can have a foreign key to any other."""
    if not blocked:
        return set()
    if any(name not in links for name in blocked):
        return set(linked)
    reached = {table for name in blocked for table in links[name]}
    while added := [tables for tables in links.values() if not tables.isdisjoint(reached) and not tables <= reached]:
        reached.update(*added)
    return {name for name in linked if name not in links or not links[name].isdisjoint(reached)}
