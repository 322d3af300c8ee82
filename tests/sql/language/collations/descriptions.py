"""Descriptions of collations that need no database."""

from itertools import pairwise

from odradek.changes.catalog import CatalogCollation
from odradek.changes.collations.packing import packed
from odradek.changes.collations.sample_order import sample_order
from odradek.changes.collations.weights import Level, Weights, runs_of


def sorted_samples(key, characters, texts=()):
    """What PostgreSQL would return if it sorted by `key`."""
    ordered = sorted(characters, key=lambda character: (key(character), character))
    codes = [ord(ordered[0])]
    for previous, character in pairwise(ordered):
        is_variant = key(character + "a") < key(previous + "z")
        codes.append(-ord(character) if is_variant else ord(character))
    return sample_order(codes, sorted(texts, key=lambda text: (key(text), text)))


def locale(name, key, characters="aAbBzZ", texts=("ab", "Ab", "aB")):
    return CatalogCollation(name, order=packed(sorted_samples(key, characters, texts)))


def weights(name, by_character, *, pads=False, contractions=None, like_classes=()):
    level = Level(runs_of(sorted((ord(character), found) for character, found in by_character.items())), contractions or {})
    return CatalogCollation(name, weights=packed(Weights([level], pads, list(like_classes))))
