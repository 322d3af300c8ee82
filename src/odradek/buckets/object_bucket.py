"""S3 and compatible stores, Google Cloud Storage and Azure Blob Storage, through obstore (the `tiered` extra).

obstore retries transient failures (503, connection resets), so an error that surfaces here has already been retried for several seconds.
Large objects use multipart uploads. An interrupted upload leaves parts but no object; a lifecycle rule on the bucket removes them.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from functools import cache
from os import environ
from typing import TYPE_CHECKING, Any, Final, final
from urllib.parse import urlsplit

from odradek.base.install_hint import install_command
from odradek.buckets.bucket import StoredObject
from odradek.buckets.bucket_store import CHUNK_BYTES
from odradek.buckets.object_errors import translated
from odradek.storage.tiered.store import NotInStore, StoreRefused
from odradek.storage.tiered.store_response import reason
from odradek.tables.s3_access import s3_arguments
from odradek.tables.upload_timeouts import UploadTimeouts

if TYPE_CHECKING:
    from obstore.store import ObjectStore, S3Store

# The number of concurrent parts per upload. Each is held in memory.
PARTS_MAX: Final = 2
# The minimum chunk size of a streamed object. Larger chunks would require copying, and every chunk costs a call into Python.
STREAMED_BYTES_MIN: Final = 64 << 10
RETRY_TIMEOUT: Final = timedelta(seconds=15)
RETRY_MARGIN: Final = timedelta(seconds=5)
RETRIES_MAX: Final = 5
# One failed part repeats the whole upload, so a part is retried until RETRY_TIMEOUT.
UPLOAD_RETRIES_MAX: Final = 100
REQUEST_TIMEOUT: Final = "30s"
CONNECT_TIMEOUT: Final = "5s"
# The maximum number of objects per delete request.
DELETED_MAX: Final = 1000


@final
class ObjectBucket:
    """A `Bucket` at `url`. `options` are obstore's options for that kind of store, such as `endpoint` or `access_key_id`."""

    __slots__ = ("_store", "_upload_timeouts", "_uploads", "_url")

    def __init__(self, url: str, options: Mapping[str, str]) -> None:
        """Raises StoreRefused if obstore is not installed or does not know an option."""
        try:
            from obstore import exceptions
            from obstore.store import from_url
        except ImportError as error:
            raise StoreRefused(f"{url} needs the library obstore: {install_command('tiered')}") from error
        options = _with_checksum(url, options)
        arguments: dict[str, Any] = s3_arguments(urlsplit(url).netloc, options, environ) if url.startswith("s3://") else {"config": options}
        options = arguments["config"]
        client_options = {"connect_timeout": CONNECT_TIMEOUT}
        # A non-TLS endpoint can also appear inside a service account key.
        if any("http://" in value for value in options.values()):
            client_options["allow_http"] = "true"
        self._url = url
        # The types of options differ from store to store; the library checks their names.
        make: Callable[..., ObjectStore] = _s3_store if "aws_endpoint_url_s3" in options else from_url

        def open_store(timeout: str | timedelta, retries_max: int, retry_timeout: timedelta) -> ObjectStore:
            retry_config = {"max_retries": retries_max, "retry_timeout": retry_timeout}
            try:
                return make(url, **arguments, client_options={**client_options, "timeout": timeout}, retry_config=retry_config)
            except exceptions.BaseError as error:
                raise StoreRefused(f"{url} cannot be used: {reason(str(error))}") from error

        @cache
        def open_for_uploads(timeout_s: float) -> ObjectStore:
            """The library has one timeout for each client. A request that runs into it is repeated at least once."""
            timeout = timedelta(seconds=timeout_s)
            return open_store(timeout, UPLOAD_RETRIES_MAX, max(RETRY_TIMEOUT, timeout + RETRY_MARGIN))

        lock = threading.Lock()

        def uploads(timeout_s: float) -> ObjectStore:
            """Concurrent uploads would each open a client, which loads the system's certificates."""
            with lock:
                return open_for_uploads(timeout_s)

        self._store = open_store(REQUEST_TIMEOUT, RETRIES_MAX, RETRY_TIMEOUT)
        self._uploads = uploads
        self._upload_timeouts = UploadTimeouts()

    def put(self, name: str, chunks: Iterator[bytes], size: int) -> None:
        import obstore

        is_large = size > CHUNK_BYTES
        try:
            with self._upload_timeouts.attempt(size) as timeout_s, translated(self._url):
                obstore.put(
                    self._uploads(timeout_s),
                    name,
                    chunks if is_large else b"".join(chunks),
                    use_multipart=is_large,
                    chunk_size=CHUNK_BYTES,
                    max_concurrency=PARTS_MAX,
                )
        except NotInStore as error:
            raise StoreRefused(f"cannot write to {self._url}: the bucket does not exist") from error

    def size(self, name: str) -> int:
        import obstore

        with translated(self._url):
            return obstore.head(self._store, name)["size"]

    def read(self, name: str, start: int, end: int) -> memoryview:
        import obstore

        with translated(self._url):
            return memoryview(obstore.get_range(self._store, name, start=start, end=end))

    def stream(self, name: str, start: int, end: int) -> Iterator[memoryview]:
        import obstore

        with translated(self._url):
            for chunk in obstore.get(self._store, name, options={"range": (start, end)}).stream(min_chunk_size=STREAMED_BYTES_MIN):
                yield memoryview(chunk)

    def delete(self, names: Sequence[str]) -> None:
        import obstore

        for first in range(0, len(names), DELETED_MAX):
            try:
                with translated(self._url):
                    obstore.delete(self._store, list(names[first : first + DELETED_MAX]))
            except NotInStore:
                # Some stores fail the whole request if one object is missing, without deleting the others.
                self._delete_one_by_one(names[first : first + DELETED_MAX])

    def objects(self) -> Iterator[StoredObject]:
        import obstore

        with translated(self._url):
            for page in obstore.list(self._store):
                for found in page:
                    yield StoredObject(found["path"], found["size"])

    def _delete_one_by_one(self, names: Sequence[str]) -> None:
        import obstore

        for name in names:
            with suppress(NotInStore), translated(self._url):
                obstore.delete(self._store, name)


def _s3_store(url: str, **arguments: Any) -> S3Store:
    """Like `from_url`, which rejects the option that overrides AWS_ENDPOINT_URL_S3."""
    from obstore.store import S3Store

    return S3Store(urlsplit(url).netloc, prefix=S3Store.from_url(url).prefix, **arguments)


def _with_checksum(url: str, options: Mapping[str, str]) -> dict[str, str]:
    """Enable upload checksums for S3, which verifies them. A store that does not support them needs `checksum_algorithm=none`."""
    found = dict(options)
    if url.startswith("s3://") and found.setdefault("checksum_algorithm", "sha256") == "none":
        del found["checksum_algorithm"]
    return found
