"""Finds the few versions of a subject that can match a schema, without parsing or visiting the others.

To find a schema among a subject's versions, the registry compares canonical texts and lookup keys, and each needs a parsed schema. With
5,000 versions, no cache of parsed schemas holds them all. A fingerprint has only the hashes of the two texts, so it is kept for as long as
its version exists. A version whose hash differs cannot match, and only the others are parsed and compared.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple, final

from odradek.registry.core.schema_version import SchemaVersion


class Fingerprint(NamedTuple):
    canonical_hash: int
    lookup_hash: int


@final
class VersionIndex:
    """The version numbers of one subject, by the hashes of their stored texts and by their fingerprints."""

    def __init__(self, versions: Iterable[SchemaVersion]) -> None:
        self.fingerprints: dict[int, Fingerprint] = {}
        self.unparsed: set[int] = set()
        self._numbers_by_hash: dict[int, list[int]] = {}
        for version in versions:
            self.add(version)

    def add(self, version: SchemaVersion) -> None:
        self.unparsed.add(version.version)
        self._numbers_by_hash.setdefault(hash(version.content.schema), []).append(version.version)

    def add_fingerprint(self, version: SchemaVersion, fingerprint: Fingerprint) -> None:
        if version.version not in self.unparsed:
            return
        self.unparsed.remove(version.version)
        self.fingerprints[version.version] = fingerprint
        for text_hash in set(fingerprint) - {hash(version.content.schema)}:
            self._numbers_by_hash.setdefault(text_hash, []).append(version.version)

    def remove(self, version: SchemaVersion) -> None:
        self.unparsed.discard(version.version)
        for text_hash in {hash(version.content.schema), *self.fingerprints.pop(version.version, ())}:
            self._numbers_by_hash[text_hash].remove(version.version)
            if not self._numbers_by_hash[text_hash]:
                del self._numbers_by_hash[text_hash]

    def with_hashes(self, hashes: Iterable[int]) -> set[int]:
        return {number for text_hash in hashes for number in self._numbers_by_hash.get(text_hash, ())}
