"""Opens buckets in Google Cloud Storage, Azure Blob Storage and S3 with obstore, the library that tiered storage uses.

Exports and connectors use the same URLs and environment variables.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Final

from odradek.tables.s3_access import location_of, s3_arguments

if TYPE_CHECKING:
    from obstore.store import ObjectStore, RetryConfig

OBJECT_SCHEMES: Final = ("gs://", "az://")
# The limit for one request of an upload. The libraries' defaults, 30 seconds or less, fail every part on a slow link.
UPLOAD_TIMEOUT: Final = timedelta(minutes=10)
# The prefixes of the environment variables that configure the stores.
_VARIABLES: Final = ("AZURE_", "GOOGLE_")
# With the default delays, the retries can be over in two seconds.
_RETRIES: Final[RetryConfig] = {
    "max_retries": 10,
    "backoff": {"init_backoff": timedelta(seconds=1), "max_backoff": timedelta(seconds=4), "base": 2},
}


def object_store(
    url: str, environment: Mapping[str, str], retries: RetryConfig | None = None, timeout: timedelta = UPLOAD_TIMEOUT
) -> ObjectStore:
    """Open the bucket at `url`. The library reads the credentials from the environment.

    Raises:
        ImportError: the library is missing.
        obstore.exceptions.BaseError: the environment variables are invalid.
    """
    from obstore.store import S3Store, from_url

    if url.startswith("s3://"):
        region = location_of(environment).region
        arguments = s3_arguments(bucket := url.removeprefix("s3://"), {"region": region} if region else {}, environment)
        is_plain = arguments["config"].get("endpoint", "").startswith("http://")
        return S3Store(bucket, **arguments, client_options={"allow_http": is_plain, "timeout": timeout}, retry_config=retries or _RETRIES)
    # A local emulator has no TLS. Its address may also be embedded in a service account key.
    has_plain_address = any("http://" in value for name, value in environment.items() if name.startswith(_VARIABLES))
    return from_url(url, client_options={"allow_http": has_plain_address, "timeout": timeout}, retry_config=retries or _RETRIES)
