"""The collations that sources have described, by the id that follows a collation's name in a type.

The id is a hash of the description, so one table serves every engine and user of a process, and a view keeps the order that it was
planned with. Descriptions come from the command topic, which a server replays before it runs a query. They are opened at their first
use, so that planning and replay never depend on the libraries of a server.
"""

from __future__ import annotations

import hashlib
import threading
from functools import lru_cache
from typing import Final

from odradek.changes.catalog import CatalogCollation
from odradek.changes.collations.packing import unpacked, unpacked_json
from odradek.changes.collations.sample_order import SampleOrder
from odradek.changes.collations.weights import WeightKeys, Weights
from odradek.changes.source_types import description_id, order_name
from odradek.sql.language.collations.locale_order import LocaleOrder

_ID_LENGTH: Final = 16
_CACHED_MAX: Final = 256
_descriptions: Final[dict[str, CatalogCollation]] = {}
# By id. A text is why the collation cannot be used.
_opened: Final[dict[str, LocaleOrder | WeightKeys | str]] = {}
_opening: Final = threading.Lock()


@lru_cache(maxsize=_CACHED_MAX)
def id_of(description: CatalogCollation) -> str:
    """It does not depend on the server, or on the version of zlib."""
    digest = hashlib.sha256(f"{description.name}\0{description.problem}\0".encode())
    for packed in (description.order, description.weights):
        try:
            digest.update(unpacked_json(packed) + b"\0")
        except ValueError:
            digest.update(packed.encode())
    return digest.hexdigest()[:_ID_LENGTH]


def remember(description: CatalogCollation) -> str:
    """Return its id."""
    _descriptions[id_of(description)] = description
    return id_of(description)


def locale_order(collation: str) -> LocaleOrder:
    """For a described PostgreSQL collation. Raises ValueError with the remedy."""
    opened = _open(collation)
    if not isinstance(opened, LocaleOrder):
        raise _unusable(collation, opened)
    return opened


def weight_keys(collation: str) -> WeightKeys:
    """For a described MySQL collation. Raises ValueError with the remedy."""
    opened = _open(collation)
    if not isinstance(opened, WeightKeys):
        raise _unusable(collation, opened)
    return opened


def keys_checksum(collation: str) -> int:
    """For any described collation. It changes if this server's libraries give other keys. Raises ValueError with the remedy."""
    return 0 if isinstance(_open(collation), WeightKeys) else locale_order(collation).checksum


def _unusable(collation: str, reason: object) -> ValueError:
    return ValueError(
        f"text cannot be compared in the source's collation {order_name(collation)}: {reason}. "
        'To compare by code point instead, write COLLATE "C" after the text, or set ksql.source.collations to false'
    )


def _open(collation: str) -> LocaleOrder | WeightKeys | str:
    found = _id_in(collation)
    if found not in _opened:
        if found not in _descriptions:
            return "this server lacks its description"
        with _opening:
            if found not in _opened:
                _opened[found] = _implementation(_descriptions[found])
    return _opened[found]


@lru_cache(maxsize=_CACHED_MAX)
def _id_in(collation: str) -> str:
    return description_id(collation) or ""


def _implementation(description: CatalogCollation) -> LocaleOrder | WeightKeys | str:
    if description.problem:
        return description.problem
    try:
        if description.weights:
            return WeightKeys(unpacked(description.weights, Weights))
        return LocaleOrder(description.name, unpacked(description.order, SampleOrder))
    except (ValueError, OverflowError) as error:
        return str(error)
