"""The record of what the contents of a store or a repartition topic depend on, and its place in the offset metadata.

A task commits its manifests with its offsets, so they always describe the committed state, and a reset removes them. The metadata maps
names to integers, and Java and earlier releases keep the names that they do not know. Each manifest is therefore encoded in a name,
and its integer is a generation. Brokers limit the metadata, so most contents are checksums.
"""

from __future__ import annotations

import base64
import zlib
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

import msgspec

from odradek.streams.edits.functions import checksum
from odradek.streams.edits.shapes import Shape
from odradek.streams.stores.signatures import MANIFEST_PREFIX

REPARTITION: Final = "topic"
# The values of `Manifest.log`.
NO_LOG, OWN_LOG, SOURCE_LOG = "", "own", "source"
# The summary is never omitted, and shows an edit if some manifests did not fit.
SUMMARY_PREFIX: Final = "ms:"
_KEY_LENGTH: Final = len(MANIFEST_PREFIX) + 8


class Origin(msgspec.Struct, array_like=True, frozen=True):
    """Where a store is in its program. This identifies it after its generated name has shifted."""

    # The number in the name that the program generated, and in the deployed name of the first operator with a time. -1 if there is none.
    number: int
    timed_number: int
    inputs: tuple[int, ...]
    outputs: int
    # The Python version and optimization level of all checksums of functions.
    python: int
    functions: int
    upstream_functions: tuple[int, ...]
    # The number of preceding steps that can change a key.
    key_changes: int
    # The `key_checksum` of each preceding `map`.
    mapped_keys: tuple[int, ...] = ()


class Computation(msgspec.Struct, array_like=True, frozen=True):
    """Functions that must also fit the stored entries. `steps` does not depend on the Python version, and `code` does."""

    steps: int = 0
    code: int = 0


class Manifest(msgspec.Struct, array_like=True, frozen=True):
    """The positions of the fields are stored, so new ones go at the end. SQL checks its own plans, and records only the first six."""

    definition: int = 0
    # The retention for which the changelog was created, and that of a store whose windows are emitted when they close.
    first_retention_ms: int = 0
    closing_retention_ms: int = 0
    key: Shape = Shape()
    value: Shape = Shape()
    has_source_bytes: bool = False
    kind: str = ""
    log: str = NO_LOG
    # The backend, the sub-topology and the layout, which together determine whether local state can be used.
    storage: str = ""
    task: int = 0
    layout: int = 0
    parameters: int = 0
    ttl_ms: int = 0
    keying: Computation = Computation()
    repeated: Computation = Computation()
    origin: Origin | None = None


class Recorded(NamedTuple):
    generation: int
    manifest: Manifest


def manifest_key(name: str) -> str:
    return f"{MANIFEST_PREFIX}{zlib.crc32(name.encode()):08x}"


def manifest_entry(name: str, manifest: Manifest) -> str:
    return manifest_key(name) + base64.b85encode(msgspec.msgpack.encode(manifest)).decode()


def read_manifests(values: Mapping[str, int]) -> dict[str, Recorded]:
    """The latest manifest for each `manifest_key`. One that cannot be decoded counts as missing."""
    found: dict[str, Recorded] = {}
    for entry, generation in sorted(values.items(), key=lambda item: item[1]):
        if entry.startswith(MANIFEST_PREFIX):
            try:
                manifest = msgspec.msgpack.decode(base64.b85decode(entry[_KEY_LENGTH:]), type=Manifest)
            except ValueError, msgspec.DecodeError:
                continue
            found[entry[:_KEY_LENGTH]] = Recorded(generation, manifest)
    return found


def summary_entry(manifests: Iterable[Manifest]) -> str:
    """Covers the manifests of one task, without what an added filter or another Python version changes."""
    parts = [
        checksum(
            (manifest.definition, manifest.first_retention_ms, manifest.closing_retention_ms, manifest.kind, manifest.log),
            (manifest.key, manifest.value, manifest.parameters, manifest.keying.steps, manifest.repeated.steps),
        )
        for manifest in manifests
    ]
    return f"{SUMMARY_PREFIX}{len(parts)}:{checksum(sorted(parts)):08x}"


def incomplete_summary(values: Mapping[str, int]) -> str | None:
    """The recorded summary, if some of its manifests did not fit in the metadata."""
    summaries = [entry for entry in values if entry.startswith(SUMMARY_PREFIX)]
    latest = max(summaries, key=values.__getitem__, default=None)
    if latest is None or len(read_manifests(values)) >= int(latest.split(":")[1]):
        return None
    return latest
