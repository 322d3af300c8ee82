"""The schema IDs of one context: the schema of each ID, and the versions that use it."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

if TYPE_CHECKING:
    from odradek.registry.core.topic_records import SchemaKey


@final
class ContextIds:
    """An ID identifies one schema as long as any version uses it, even a soft-deleted one. Schemas are compared by digest."""

    def __init__(self) -> None:
        self.highest = 0
        self._id_by_digest: dict[bytes, int] = {}
        self._digest_by_id: dict[int, bytes] = {}
        # Most IDs have one version. Some, such as that of a string key schema, have one in every subject.
        self._only_version: dict[int, SchemaKey] = {}
        self._versions: dict[int, dict[SchemaKey, None]] = {}
        # IMPORT mode can give one schema several IDs. New versions keep getting the first.
        self._further_ids: dict[bytes, dict[int, None]] = {}

    @property
    def is_empty(self) -> bool:
        """Whether no ID is in use."""
        return not self._digest_by_id

    def id_of(self, digest: bytes) -> int | None:
        return self._id_by_digest.get(digest)

    def versions_of(self, schema_id: int) -> list[SchemaKey]:
        """The versions that use an ID, in registration order."""
        only = self._only_version.get(schema_id)
        return list(self._versions.get(schema_id, ())) if only is None else [only]

    def is_other(self, schema_id: int, digest: bytes) -> bool:
        """Whether the ID already identifies a different schema."""
        return self._digest_by_id.get(schema_id, digest) != digest

    def add(self, schema_id: int, digest: bytes, key: SchemaKey) -> None:
        self.highest = max(self.highest, schema_id)
        self._digest_by_id[schema_id] = digest
        if self._id_by_digest.setdefault(digest, schema_id) != schema_id:
            self._further_ids.setdefault(digest, {})[schema_id] = None
        versions = self._versions.get(schema_id)
        if versions is None:
            only = self._only_version.setdefault(schema_id, key)
            # It is usually the same object, and comparing two keys would cost more than the rest of this method.
            if only is key or only == key:
                return
            versions = self._versions[schema_id] = {self._only_version.pop(schema_id): None}
        versions[key] = None

    def remove(self, schema_id: int, key: SchemaKey) -> None:
        versions = self._versions.get(schema_id)
        if versions is not None:
            versions.pop(key, None)
            if versions:
                return
            del self._versions[schema_id]
        elif self._only_version.get(schema_id) == key:
            del self._only_version[schema_id]
        else:
            return
        self._forget(schema_id, self._digest_by_id.pop(schema_id))

    def _forget(self, schema_id: int, digest: bytes) -> None:
        further = self._further_ids.get(digest, {})
        if self._id_by_digest[digest] == schema_id:
            del self._id_by_digest[digest]
            if further:
                self._id_by_digest[digest] = schema_id = next(iter(further))
        further.pop(schema_id, None)
        if not further:
            self._further_ids.pop(digest, None)
