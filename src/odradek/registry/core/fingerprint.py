"""Rules out most versions of a subject without parsing them again.

To find a schema among a subject's versions, the registry compares canonical texts and lookup keys, and each needs a parsed schema. With
5,000 versions, no cache of parsed schemas holds them all. A fingerprint has only the hashes of the two texts, so it is kept for as long as
its version exists. A version whose hash differs cannot match, and only the others are parsed and compared.
"""

from __future__ import annotations

from typing import NamedTuple


class Fingerprint(NamedTuple):
    canonical_hash: int
    lookup_hash: int
