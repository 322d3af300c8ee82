"""Where tables go: a file, a directory, or a bucket of S3 and what speaks like it, of Google or of Azure, all as file systems of Arrow.

What a store needs comes from the variables that its provider's tools read. Another S3 than Amazon's is named by `AWS_ENDPOINT_URL`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, final

from pyarrow import fs

from odradek.base.install_hint import install_command
from odradek.tables.object_stores import OBJECT_SCHEMES

S3_SCHEME: Final = "s3://"
TABLE_SUFFIX: Final = ".parquet"
_LOCAL_SCHEME: Final = "file://"


class UnknownDestination(Exception):
    """There is no way to write there."""


@final
@dataclass(frozen=True, slots=True)
class Destination:
    """A path in a file system. It is one file if it is named as one, otherwise a directory."""

    filesystem: fs.FileSystem
    path: str
    is_local: bool

    @property
    def is_file(self) -> bool:
        return self.path.endswith(TABLE_SUFFIX)

    def below(self, name: str) -> Destination:
        """A file in this directory."""
        return Destination(self.filesystem, f"{self.path.rstrip('/')}/{name}", self.is_local)

    def exists(self) -> bool:
        """Whether there is a file or a directory of this name.

        Raises:
            OSError: the file system does not say.
        """
        return bool(self.filesystem.get_file_info(self.path).type != fs.FileType.NotFound)

    def tables(self) -> list[str]:
        """The names of the tables in this directory, sorted; none if there is no directory.

        Raises:
            OSError: it cannot be listed.
        """
        found = self.filesystem.get_file_info(fs.FileSelector(self.path, allow_not_found=True))
        return sorted(one.base_name for one in found if one.base_name.endswith(TABLE_SUFFIX))


def destination(text: str, environment: Mapping[str, str]) -> Destination:
    """The destination that a user has named.

    Raises:
        UnknownDestination: nobody can write there.
    """
    if text.startswith((S3_SCHEME, *OBJECT_SCHEMES)):
        scheme, _, path = text.rstrip("/").partition("://")
        if not path or path.startswith("/"):
            raise UnknownDestination(f"{text} names no bucket")
        if text.startswith(S3_SCHEME):
            return Destination(_s3(environment), path, is_local=False)
        bucket, _, path = path.partition("/")
        return Destination(_objects(f"{scheme}://{bucket}", environment), path, is_local=False)
    text = text.removeprefix(_LOCAL_SCHEME)
    if "://" in text:
        raise UnknownDestination(f"{text} is neither a path nor s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH")
    return Destination(fs.LocalFileSystem(), str(Path(text).absolute()), is_local=True)


def _s3(environment: Mapping[str, str]) -> fs.FileSystem:
    """A client of S3. Where the variables have no keys, Amazon's library looks for them in its other places (files, roles)."""
    endpoint = environment.get("AWS_ENDPOINT_URL_S3") or environment.get("AWS_ENDPOINT_URL")
    return fs.S3FileSystem(
        access_key=environment.get("AWS_ACCESS_KEY_ID"),
        secret_key=environment.get("AWS_SECRET_ACCESS_KEY"),
        session_token=environment.get("AWS_SESSION_TOKEN"),
        region=environment.get("AWS_REGION") or environment.get("AWS_DEFAULT_REGION"),
        endpoint_override=endpoint,
    )


def _objects(bucket: str, environment: Mapping[str, str]) -> fs.FileSystem:
    # Loaded only where it is used: other exports do without the library.
    from odradek.tables.object_filesystem import object_filesystem

    try:
        return object_filesystem(bucket, environment)
    except ImportError as error:
        raise UnknownDestination(f"{bucket} needs the library obstore: {install_command('tiered')}") from error
