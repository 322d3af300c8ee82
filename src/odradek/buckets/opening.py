"""Opens a remote store by its address."""

from __future__ import annotations

from odradek.buckets.bucket import Bucket
from odradek.buckets.bucket_store import BucketStore
from odradek.buckets.directory_bucket import DirectoryBucket
from odradek.config.broker.remote_store import StoreAddress
from odradek.storage.files.filesystem import FileSystem


def open_store(address: StoreAddress, filesystem: FileSystem) -> BucketStore:
    """Open the store at `address` without contacting it, so that an outage does not prevent the node from starting.

    Raises:
        StoreRefused: the client library is not installed, or does not know an option.
    """
    return BucketStore(open_bucket(address, filesystem))


def open_bucket(address: StoreAddress, filesystem: FileSystem) -> Bucket:
    """Like `open_store`, for objects other than segments."""
    if address.scheme == "file":
        return DirectoryBucket(filesystem, address.path)
    # Imported lazily, so that nodes without an object store do not need the library.
    from odradek.buckets.object_bucket import ObjectBucket

    return ObjectBucket(address.url, address.options)
