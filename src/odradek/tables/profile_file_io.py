"""A pyiceberg `FileIO` that assumes the role of the selected AWS profile, which Arrow's S3 client ignores.

boto3 assumes the role and renews its keys. Credentials in pyiceberg's configuration, or from a REST catalog, take precedence.
It also chooses the timeout of S3 requests (`upload_timeouts.py`). Arrow's client applies that to silence, not to a whole request.
"""

from __future__ import annotations

import io
import os
import time
from collections.abc import Callable
from functools import cached_property
from typing import Any, Final, final

from pyarrow import fs
from pyiceberg.io import OutputStream
from pyiceberg.io.pyarrow import PyArrowFile, PyArrowFileIO
from pyiceberg.typedef import EMPTY_DICT, Properties

from odradek.tables.s3_access import is_true, role_credentials
from odradek.tables.upload_timeouts import SIZES_MAX, UploadTimeouts

S3_SCHEMES: Final = ("s3", "s3a", "s3n")
PROFILE_IO: Final = f"{__name__}.ProfileFileIO"
_CREDENTIALS: Final = ("s3.access-key-id", "client.access-key-id", "s3.role-arn", "client.role-arn")
_TIMEOUT: Final = "s3.request-timeout"
# A file's size is not known when it is created, and Arrow sends parts of about this size.
_UPLOAD_BYTES: Final = SIZES_MAX[-1]
# pyiceberg creates a `FileIO` whenever it loads a table, so the process remembers a slow link.
_upload_timeouts: Final = UploadTimeouts()


@final
class ProfileFileIO(PyArrowFileIO):  # type: ignore[misc]
    """Arrow's client takes only fixed keys and one timeout, so it is replaced when they change."""

    def __init__(self, properties: Properties = EMPTY_DICT) -> None:
        super().__init__(properties)
        self._chosen: dict[str, str] = {}
        self._arrow = PyArrowFileIO(properties)
        self.fs_by_scheme = self._filesystem

    @cached_property
    def _role(self) -> Any:
        has_own = any(map(self.properties.get, _CREDENTIALS)) or is_true(str(self.properties.get("s3.anonymous")))
        return None if has_own else role_credentials(os.environ)

    def new_output(self, location: str) -> PyArrowFile:
        scheme, netloc, path = self.parse_location(location, self.properties)
        if scheme not in S3_SCHEMES or _TIMEOUT in self.properties:
            return super().new_output(location)
        return _UploadedFile(location, path, self._filesystem(scheme, netloc))

    def _filesystem(self, scheme: str, netloc: str | None = None) -> fs.FileSystem:
        if scheme in S3_SCHEMES:
            chosen = {_TIMEOUT: self.properties.get(_TIMEOUT) or str(_upload_timeouts.timeout_s(_UPLOAD_BYTES)), **self._role_keys()}
            if chosen != self._chosen:
                self._arrow, self._chosen = PyArrowFileIO({**self.properties, **chosen}), chosen
        return self._arrow.fs_by_scheme(scheme, netloc)

    def _role_keys(self) -> dict[str, str]:
        if self._role is None:
            return {}
        role = self._role()
        return {
            "s3.access-key-id": role["access_key_id"],
            "s3.secret-access-key": role["secret_access_key"],
            "s3.session-token": role["token"],
        }


@final
class _UploadedFile(PyArrowFile):  # type: ignore[misc]
    def create(self, overwrite: bool = False) -> OutputStream:
        return _Upload(super().create(overwrite))


@final
class _Upload(io.RawIOBase):
    """Notes how an upload ends. Arrow sends the parts in the background, and reports a failure with a later call."""

    def __init__(self, stream: OutputStream) -> None:
        self._stream = stream
        self._timeout_s, self._started_s = _upload_timeouts.timeout_s(_UPLOAD_BYTES), time.monotonic()

    def writable(self) -> bool:
        return True

    def tell(self) -> int:
        return int(self._stream.tell())

    def write(self, data: Any) -> int:
        return int(self._noting_failure(self._stream.write, data))

    def close(self) -> None:
        if not self.closed:
            super().close()
            self._noting_failure(self._stream.close)
            _upload_timeouts.note_success(_UPLOAD_BYTES, time.monotonic() - self._started_s)

    def _noting_failure(self, call: Callable[..., Any], *arguments: object) -> Any:
        try:
            return call(*arguments)
        except OSError:
            _upload_timeouts.note_failure(_UPLOAD_BYTES, self._timeout_s, time.monotonic() - self._started_s)
            raise
