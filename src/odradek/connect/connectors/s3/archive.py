"""Uploads the S3 sink's objects without losing archived records. Every call blocks.

An object is replaced only by one that starts with the same records. Redelivered records therefore keep their name, and a stalled task
cannot shorten its successor's object. Other records, such as those of a recreated topic, get a numbered name: `orders+0+0000000000~2.json`.
"""

from __future__ import annotations

import gzip
import logging
import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, final

from odradek.connect.connectors.s3.object_reading import values_in
from odradek.connect.connectors.s3.settings import S3Settings
from odradek.connect.connectors.s3.store import RenewingStore, store_failure
from odradek.connect.data.errors import DataError
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger("odradek.connect")

NAMES_MAX: Final = 100
# Concurrent parts share the link, and each has a timeout.
PARTS_MAX: Final = 4
# The responses of S3-compatible stores that lack conditional writes.
_NO_CONDITIONS: Final = re.compile("501 Not Implemented|<Code>NotImplemented</Code>")


class Part(NamedTuple):
    """The keys, the headers or the values of some records. `suffix` is the end of the object's name."""

    suffix: str
    content: bytes


@final
class Archive:
    """The bucket of one task."""

    def __init__(self, settings: S3Settings, *, is_dlq_retry: bool) -> None:
        self._settings, self._stores, self._is_dlq_retry = settings, RenewingStore(settings), is_dlq_retry
        self._has_conditions = True

    def write(self, stem: str, parts: Sequence[Part]) -> None:
        """Upload the parts in order, under one name. Raises RetriableError or ConnectError."""
        from obstore.exceptions import BaseError

        self._store = self._stores.current()
        try:
            for number in range(1, NAMES_MAX + 1):
                if self._write_as(stem if number == 1 else f"{stem}~{number}", parts):
                    if number > 1:
                        log.warning(
                            "an object with other records has the same name",
                            extra={
                                "written_as": f"{stem}~{number}",
                                "help": "give a recreated topic its own topics.dir, or s3-source will interleave both topics",
                            },
                        )
                    return
        except (BaseError, OSError, NotImplementedError) as error:
            raise store_failure(f"{stem}{parts[-1].suffix} was not written", error) from error
        raise ConnectError(f"{stem} was not written: {NAMES_MAX} objects with other records have this name. Choose another topics.dir.")

    def _write_as(self, stem: str, parts: Sequence[Part]) -> bool:
        for index, part in enumerate(parts):
            if not self._settings.enable_conditional_writes and not self._is_dlq_retry:
                self._put(stem + part.suffix, part.content, "overwrite")
            elif not self._put(stem + part.suffix, part.content, "create"):
                return self._extend(stem, parts[index:])
        return True

    def _extend(self, stem: str, parts: Sequence[Part]) -> bool:
        """False if an existing object has other records, or may have."""
        import obstore
        from obstore.exceptions import PermissionDeniedError

        uploads: list[tuple[str, bytes, Any]] = []
        for suffix, content in parts:
            try:
                found = obstore.get(self._store, stem + suffix)
                version = {name: text for name, text in found.meta.items() if name in ("e_tag", "version") and text}
                old, new = self._records(bytes(found.bytes()), suffix), self._records(content, suffix)
            except FileNotFoundError:
                uploads.append((stem + suffix, content, "create"))
                continue
            except PermissionDeniedError, DataError, gzip.BadGzipFile:
                return False
            if old[: len(new)] != new[: len(old)]:
                return False
            if len(new) > len(old):
                uploads.append((stem + suffix, content, version))
        return all(self._put(*one) for one in uploads)

    def _records(self, content: bytes, suffix: str) -> Sequence[object]:
        """A sequence that starts with that of another object if its records start with those of the other."""
        if suffix.endswith((".avro", ".parquet")):
            values = values_in(content, suffix[suffix.rindex(".") :], is_compressed=False, bytes_max=len(content))
            return [repr(value) for value, _ in values]
        content = gzip.decompress(content) if suffix.endswith(".gz") else content
        return content if self._settings.separator else [content]

    def _put(self, path: str, content: bytes, mode: Any) -> bool:
        """`mode` is `overwrite`, `create`, or the version to replace. Returns whether that condition held."""
        import obstore
        from obstore.exceptions import AlreadyExistsError, BaseError, PreconditionError

        part_size = self._settings.s3_part_size
        # The library has no conditional multipart upload, and a single request for a large object would time out.
        if mode != "overwrite" and self._has_conditions and len(content) <= part_size:
            try:
                with self._stores.sending(len(content)) as store:
                    obstore.put(store, path, content, mode=mode, use_multipart=False)
            except AlreadyExistsError, PreconditionError:
                return False
            except (BaseError, NotImplementedError) as error:
                if not isinstance(error, NotImplementedError) and not _NO_CONDITIONS.search(str(error)):
                    raise
                self._has_conditions = mode != "create"
            else:
                return True
        if mode == "create" and self._exists(path):
            return False
        with self._stores.sending(len(content)) as store:
            obstore.put(store, path, content, use_multipart=len(content) > part_size, chunk_size=part_size, max_concurrency=PARTS_MAX)
        return True

    def _exists(self, path: str) -> bool:
        import obstore
        from obstore.exceptions import PermissionDeniedError

        try:
            with self._stores.sending(0) as store:
                obstore.head(store, path)
        except FileNotFoundError, PermissionDeniedError:
            # S3 returns status 403 for a missing object if the user may not list the bucket.
            return False
        return True
