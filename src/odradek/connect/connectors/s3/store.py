"""Creates the object store of the S3 sink and source, with its encryption and TLS options."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from os import environ
from pathlib import Path
from typing import Any, Final, final
from urllib.parse import quote

from odradek.base.errors import Misuse, OdradekError, SettingError
from odradek.base.install_hint import install_command
from odradek.connect.connectors.s3.assumed_role import STS_UNAVAILABLE, credential_provider
from odradek.connect.connectors.s3.settings import BucketSettings
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.tls import Tls
from odradek.net.renewing_tls import file_versions
from odradek.storage.tiered.store_response import reason
from odradek.tables.object_stores import OBJECT_SCHEMES, UPLOAD_TIMEOUT, object_store
from odradek.tables.s3_access import VIRTUAL_HOSTED, aws_variables, endpoint_of, location_of, s3_arguments
from odradek.tables.upload_timeouts import UploadTimeouts

RETRY_TIMEOUT: Final = timedelta(minutes=1)
# The library has one exception class for throttling, server errors, timeouts and lost connections. S3 reports the last two codes as 400.
_TRANSIENT: Final = re.compile(
    r"status code: (408|429|500|502|503|504)\b|HTTP error|<Code>(SlowDown|InternalError|RequestTimeout|ExpiredToken)</Code>"
)
_KMS_ALGORITHMS: Final = ("aws:kms", "aws:kms:dsse")


def encryption_options(settings: BucketSettings) -> dict[str, str]:
    """The store's options for server-side encryption. Raises SettingError if the objects would not be encrypted as requested."""
    algorithm, kms_key, customer_key = settings.s3_ssea_name.strip(), settings.s3_sse_kms_key_id, settings.s3_sse_customer_key
    if not (algorithm or kms_key or customer_key):
        return {}
    if not _is_s3(settings):
        raise SettingError(f"server-side encryption settings need an http(s) store.url or none, not {settings.store_url}")
    if customer_key:
        if kms_key or algorithm not in ("", "AES256"):
            raise SettingError("s3.sse.customer.key needs s3.ssea.name=AES256 and excludes s3.sse.kms.key.id")
        return {"aws_server_side_encryption": "sse-c", "aws_sse_customer_key_base64": str.__str__(customer_key)}
    algorithm = algorithm or "aws:kms"
    if algorithm not in (*_KMS_ALGORITHMS, *(() if kms_key else ("AES256",))):
        raise SettingError("s3.ssea.name must be aws:kms or aws:kms:dsse, or AES256 without s3.sse.kms.key.id")
    return {"aws_server_side_encryption": algorithm, **({"aws_sse_kms_key_id": kms_key} if kms_key else {})}


def client_options(settings: BucketSettings) -> dict[str, Any]:
    """The store's HTTP options. Raises SettingError for TLS settings that the library cannot apply."""
    configured = endpoint_of(aws_variables(environ)) if settings.aws_access_key_id else location_of(environ).endpoint
    is_plaintext = (settings.store_url or configured or "").startswith("http://")
    options: dict[str, Any] = {"allow_http": is_plaintext}
    if settings.s3_proxy_url:
        options["proxy_url"] = _proxy_url(settings)
    if not settings.has_tls_settings:
        return options
    tls = settings.tls_over(Tls(mode="disable" if is_plaintext else "verify-full"))
    if not _is_s3(settings) or tls.certificate_file or tls.key_file:
        raise SettingError("the S3 sink supports only tls.mode and tls.ca.file, and only for S3 and compatible stores")
    tls.check_scheme(is_encrypted=not is_plaintext)
    if not tls.verifies_certificate:
        return options | {"allow_invalid_certificates": True}
    tls.context()  # reports an unusable CA file
    return options | ({} if tls.ca_file is None else {"root_certificate": Path(tls.ca_file).read_text()})


def store_of(settings: BucketSettings, timeout: timedelta = UPLOAD_TIMEOUT) -> Any:
    """The store, with a timeout for each request. It connects with the first one. Raises SettingError or OdradekError."""
    try:
        from obstore.store import LocalStore, S3Store
    except ImportError as error:
        raise Misuse(f"the S3 connectors need obstore: {install_command('tiered')}") from error
    url = settings.store_url or ""
    keys = {
        "access_key_id": settings.aws_access_key_id,
        "secret_access_key": settings.aws_secret_access_key and str.__str__(settings.aws_secret_access_key),
    }
    provider = credential_provider(settings)
    given = {
        "endpoint": url or None,
        "region": settings.s3_region,
        VIRTUAL_HOSTED: str(not settings.s3_path_style_access_enabled).lower(),
        **({} if provider else keys),
        **encryption_options(settings),
    }
    http: Any = client_options(settings) | {"timeout": timeout}
    if url.startswith("file://"):
        return LocalStore(f"{url.removeprefix('file://')}/{settings.s3_bucket_name}", mkdir=True)
    retries: Any = {"max_retries": settings.s3_part_retries, "retry_timeout": RETRY_TIMEOUT}
    options: Any = {name: value for name, value in given.items() if value}
    try:
        if url in OBJECT_SCHEMES:
            return object_store(f"{url}{settings.s3_bucket_name}", environ, retries, timeout)
        arguments: dict[str, Any] = s3_arguments(settings.s3_bucket_name, options, environ) | (
            {"credential_provider": provider} if provider else {}
        )
        return S3Store(settings.s3_bucket_name, client_options=http, retry_config=retries, **arguments)
    except Exception as error:  # the library's error class cannot be imported before the library is
        raise OdradekError(f"the bucket {settings.s3_bucket_name} cannot be used: {str(error).splitlines()[0]}") from error


@final
class RenewingStore:
    """Creates the store again when `tls.ca.file` has changed."""

    def __init__(self, settings: BucketSettings) -> None:
        self._settings, self._files = settings, [settings.tls_ca_file] if settings.tls_ca_file else []
        self._versions = file_versions(self._files)
        # The library has one timeout for each client.
        self._stores = {UPLOAD_TIMEOUT: store_of(settings)}
        self._upload_timeouts = UploadTimeouts()

    def current(self, timeout: timedelta = UPLOAD_TIMEOUT) -> Any:
        """Raises RetriableError while the file is unusable."""
        if (versions := file_versions(self._files)) != self._versions:
            self._stores, self._versions = {}, versions
        stores = self._stores
        if timeout not in stores:
            try:
                stores[timeout] = store_of(self._settings, timeout)
            except SettingError as error:
                raise RetriableError(str(error)) from error
        return stores[timeout]

    @contextmanager
    def sending(self, size: int) -> Iterator[Any]:
        """The store for one request or upload of `size` bytes, which times out soon if it stalls. Raises RetriableError."""
        with self._upload_timeouts.attempt(size) as timeout_s:
            yield self.current(timedelta(seconds=timeout_s))


def store_failure(what: str, error: Exception) -> Exception:
    """A RetriableError if the store is busy or unreachable, and otherwise a ConnectError."""
    text = str(error)
    is_transient = STS_UNAVAILABLE in text or (_TRANSIENT.search(text) and "InvalidCertificate" not in text)
    return (RetriableError if is_transient else ConnectError)(f"{what}: {reason(text)}")


def _proxy_url(settings: BucketSettings) -> str:
    scheme, _, address = settings.s3_proxy_url.partition("://")
    if scheme not in ("http", "https") or not _is_s3(settings):
        raise SettingError("s3.proxy.url must be an HTTP URL, and applies only to S3 and compatible stores")
    credentials = f"{quote(settings.s3_proxy_user, safe='')}:{quote(settings.s3_proxy_password or '', safe='')}@"
    return f"{scheme}://{credentials if settings.s3_proxy_user else ''}{address}"


def _is_s3(settings: BucketSettings) -> bool:
    return not settings.store_url or settings.store_url.startswith(("http://", "https://"))
