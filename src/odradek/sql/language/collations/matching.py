"""Compares our sort keys with the order in which the source has sorted the samples. Everything here is pure."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple, Protocol
from zlib import crc32

from odradek.changes.collations.sample_order import PREDECESSOR_SUFFIX, VARIANT_SUFFIX, SampleOrder

# It ends each level of a key, and is lower than any weight.
LEVEL_END: Final = "\x01"


class Keys(Protocol):
    """The keys of texts that the collation equates are equal."""

    # Whether `key` is much faster for the texts of the last call of `keys`.
    prefers_batches: bool

    def key(self, text: str) -> str: ...

    def keys(self, texts: Sequence[str]) -> list[str]: ...


class Match(NamedTuple):
    """The keys give the source's order to the texts without any `differing` character. `checksum` changes with the keys."""

    keys: Keys
    differing: frozenset[str]
    checksum: int


def match_order(keys: Keys, order: SampleOrder) -> Match | None:
    """None if the orders differ in more than some characters outside ASCII, which two versions of Unicode do."""
    characters = order.characters
    character_keys = keys.keys(characters)
    differing = _misplaced(characters, character_keys)
    differing |= _with_other_level(keys, characters, character_keys, order, differing)
    texts = [text for text in order.texts if differing.isdisjoint(text)]
    text_keys = keys.keys(texts)
    if any(character.isascii() for character in differing) or _misplaced(texts, text_keys):
        return None
    checksum = crc32("\0".join([*character_keys, *text_keys, *sorted(differing)]).encode())
    return Match(keys, frozenset(differing), checksum)


def _misplaced(texts: Sequence[str], keys: Sequence[str]) -> set[str]:
    """The fewest texts without which the keys ascend: the rest is a longest increasing subsequence."""
    ranked = list(zip(keys, texts, strict=True))
    if all(first < second for first, second in pairwise(ranked)):
        return set()
    # For each length, the lowest end of a subsequence, and its index.
    ends: list[tuple[str, str]] = []
    end_indexes: list[int] = []
    predecessors = []
    for index, item in enumerate(ranked):
        length = bisect_left(ends, item)
        predecessors.append(end_indexes[length - 1] if length else -1)
        ends[length : length + 1] = [item]
        end_indexes[length : length + 1] = [index]
    misplaced = set(texts)
    index = end_indexes[-1]
    while index >= 0:
        misplaced.discard(texts[index])
        index = predecessors[index]
    return misplaced


def _with_other_level(
    keys: Keys, characters: Sequence[str], character_keys: Sequence[str], order: SampleOrder, misplaced: set[str]
) -> set[str]:
    """The characters that are a variant of their predecessor on one side only, as the curly apostrophe is in newer versions of ICU."""
    variants = set(order.variants)
    letters = [key.partition(LEVEL_END)[0] for key in character_keys]
    doubtful = [
        index
        for index in range(1, len(characters))
        if (index in variants or letters[index].startswith(letters[index - 1])) and misplaced.isdisjoint(characters[index - 1 : index + 1])
    ]
    own_keys = keys.keys([characters[index] + VARIANT_SUFFIX for index in doubtful])
    predecessor_keys = keys.keys([characters[index - 1] + PREDECESSOR_SUFFIX for index in doubtful])
    differing = set()
    for index, own_key, predecessor_key in zip(doubtful, own_keys, predecessor_keys, strict=True):
        if (own_key < predecessor_key) != (index in variants):
            differing.add(characters[index])
            # Its own variants move with it.
            following = index + 1
            while following in variants and following < len(characters):
                differing.add(characters[following])
                following += 1
    return differing
