"""S3 and compatible stores, Google Cloud Storage and Azure Blob Storage, through obstore (the `tiered` extra).

The library tries again by itself what a store refuses for the moment (503, a connection that was reset); what comes out here has been tried
for some seconds. Large objects go up in parts. What an upload that ended halfway has left is no object; a lifecycle rule of the bucket
removes it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import TYPE_CHECKING, Final, final
from urllib.request import getproxies

from odradek.base.install_hint import install_command
from odradek.broker.tiering.stores.bucket import StoredObject
from odradek.broker.tiering.stores.bucket_store import CHUNK_BYTES
from odradek.broker.tiering.stores.object_errors import translated
from odradek.broker.tiering.stores.plain_downloads import PlainDownloads
from odradek.storage.tiered.store import NotInStore, StoreRefused
from odradek.storage.tiered.store_response import reason

if TYPE_CHECKING:
    from obstore.store import ObjectStore, S3Store

# Parts of one upload that are under way at once; each waits in memory.
PARTS_MAX: Final = 2
# What is handed over at a time of an object that is streamed: joining more would copy it, and each of them is a call into Python.
STREAMED_BYTES_MIN: Final = 64 << 10
RETRY_TIMEOUT: Final = timedelta(seconds=15)
RETRIES_MAX: Final = 5
SIGNED_FOR: Final = timedelta(minutes=5)
REQUEST_TIMEOUT: Final = "30s"
CONNECT_TIMEOUT: Final = "5s"
# How many objects one request deletes.
DELETED_MAX: Final = 1000


@final
class ObjectBucket:
    """A `Bucket` at `url`. `options` are those of obstore for the kind of store, such as `endpoint` or `access_key_id`."""

    __slots__ = ("_downloads", "_store", "_url")

    def __init__(self, url: str, options: Mapping[str, str]) -> None:
        """Raises:
        StoreRefused: obstore is missing, or does not know an option.
        """
        try:
            from obstore import exceptions
            from obstore.store import S3Store, from_url
        except ImportError as error:
            raise StoreRefused(f"{url} needs the library obstore: {install_command('tiered')}") from error
        options = _with_checksum(url, options)
        client_options = {"timeout": REQUEST_TIMEOUT, "connect_timeout": CONNECT_TIMEOUT}
        # The address of a store without TLS may also stand in the key of a service account.
        if any("http://" in value for value in options.values()):
            client_options["allow_http"] = "true"
        self._url = url
        try:
            # The types of options differ from store to store; the library checks their names.
            make: Callable[..., ObjectStore] = from_url
            self._store = make(
                url,
                config=dict(options),
                client_options=client_options,
                retry_config={"max_retries": RETRIES_MAX, "retry_timeout": RETRY_TIMEOUT},
            )
        except exceptions.BaseError as error:
            raise StoreRefused(f"{url} cannot be used: {reason(str(error))}") from error
        self._downloads: PlainDownloads | None = None
        # The library goes through proxies, and whoever has set one may not let the node reach the store without it.
        if isinstance(self._store, S3Store) and options.get("endpoint", "").startswith("http://") and not getproxies():
            self._downloads = PlainDownloads(_signing(self._store))

    def put(self, name: str, chunks: Iterator[bytes], size: int) -> None:
        """As `Bucket.put`."""
        import obstore

        is_large = size > CHUNK_BYTES
        try:
            with translated(self._url):
                obstore.put(
                    self._store,
                    name,
                    chunks if is_large else b"".join(chunks),
                    use_multipart=is_large,
                    chunk_size=CHUNK_BYTES,
                    max_concurrency=PARTS_MAX,
                )
        except NotInStore as error:
            raise StoreRefused(f"{self._url} takes no objects: there is no such bucket") from error

    def size(self, name: str) -> int:
        """As `Bucket.size`."""
        import obstore

        with translated(self._url):
            return obstore.head(self._store, name)["size"]

    def read(self, name: str, start: int, end: int) -> memoryview:
        """As `Bucket.read`."""
        import obstore

        with translated(self._url):
            return memoryview(obstore.get_range(self._store, name, start=start, end=end))

    def stream(self, name: str, start: int, end: int) -> Iterator[memoryview]:
        """As `Bucket.stream`."""
        import obstore

        if self._downloads is not None:
            for received in self._downloads.stream(name, start, end):
                start += len(received)
                yield received
            if start == end:
                return
        with translated(self._url):
            for chunk in obstore.get(self._store, name, options={"range": (start, end)}).stream(min_chunk_size=STREAMED_BYTES_MIN):
                yield memoryview(chunk)

    def delete(self, names: Sequence[str]) -> None:
        """As `Bucket.delete`."""
        import obstore

        for first in range(0, len(names), DELETED_MAX):
            try:
                with translated(self._url):
                    obstore.delete(self._store, list(names[first : first + DELETED_MAX]))
            except NotInStore:
                # Some stores say so of one object, and leave the others.
                self._delete_one_by_one(names[first : first + DELETED_MAX])

    def objects(self) -> Iterator[StoredObject]:
        """As `Bucket.objects`."""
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


def _signing(store: S3Store) -> Callable[[str], str]:
    """Gives the address at which an object can be read for a while."""
    import obstore

    return lambda name: obstore.sign(store, "GET", name, SIGNED_FOR)


def _with_checksum(url: str, options: Mapping[str, str]) -> dict[str, str]:
    """S3 is sent a checksum of what it is to store, and compares. A store that does not know that needs `checksum_algorithm=none`."""
    found = dict(options)
    if url.startswith("s3://") and found.setdefault("checksum_algorithm", "sha256") == "none":
        del found["checksum_algorithm"]
    return found
