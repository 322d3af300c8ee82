"""Keeps a copy of a view, a followed table or a source in Iceberg tables. `CREATE SINK ... INTO 'iceberg://...'` creates this connector.

It writes no other topics: set `odradek.iceberg.enable` on a topic for that. S3 credentials come from the catalog, from the settings, or
from the worker's environment.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, final

from odradek.base.errors import Misuse, SettingError
from odradek.base.install_hint import install_command
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import VERIFY_FULL, Tls, TlsSettings

if TYPE_CHECKING:
    from odradek.connect.plugin.row_target import RowTarget


@dataclass(frozen=True, kw_only=True)
class IcebergSettings(TlsSettings):
    """At least one of the warehouse and the catalog is required."""

    iceberg_warehouse: str = setting("A directory on the worker, or the name or location of a warehouse in the catalog.", default="")
    iceberg_catalog: str = setting("The URL of a REST catalog. Without one, the directory has a SQLite catalog.", default="")
    iceberg_namespace: str = setting("The namespace of views, and of the tables in a source's default schema.", default="default")
    iceberg_token: Password | None = setting("The bearer token for the catalog.", default=None)
    iceberg_credential: Password | None = setting("The OAuth client for the catalog, as ID:SECRET.", default=None)
    iceberg_scope: str = setting("The OAuth scope.", default="")
    iceberg_oauth2_server_uri: str = setting("The OAuth token endpoint, unless it is the catalog's.", default="")
    iceberg_s3_endpoint: str = setting("The URL of an S3-compatible store.", default="")
    iceberg_s3_region: str = setting("The region of the bucket.", default="")
    iceberg_s3_access_key_id: str = setting("The access key.", default="")
    iceberg_s3_secret_access_key: Password | None = setting("The secret key.", default=None)
    iceberg_rest_sigv4_enabled: bool = setting("Sign the catalog's requests with AWS SigV4, as S3 Tables and Glue require.", default=False)
    iceberg_rest_signing_name: str = setting("The AWS service in the signature, such as s3tables or glue.", default="")
    iceberg_rest_signing_region: str = setting("The AWS region in the signature. The default is iceberg.s3.region.", default="")

    @property
    def tls(self) -> Tls:
        """For the REST catalog."""
        return self.tls_over(Tls(mode=VERIFY_FULL if self.iceberg_catalog.startswith("https") else "disable"))

    @property
    def catalog_options(self) -> dict[str, Any]:
        """By pyiceberg's names."""
        options = {
            "token": self.iceberg_token,
            "credential": self.iceberg_credential,
            "scope": self.iceberg_scope,
            "oauth2-server-uri": self.iceberg_oauth2_server_uri,
            "s3.endpoint": self.iceberg_s3_endpoint,
            "s3.region": self.iceberg_s3_region,
            "s3.access-key-id": self.iceberg_s3_access_key_id,
            "s3.secret-access-key": self.iceberg_s3_secret_access_key,
        }
        if self.iceberg_rest_sigv4_enabled:
            options |= {
                "rest.sigv4-enabled": "true",
                "rest.signing-name": self.iceberg_rest_signing_name,
                "rest.signing-region": self.iceberg_rest_signing_region or self.iceberg_s3_region,
                "client.access-key-id": self.iceberg_s3_access_key_id,
                "client.secret-access-key": self.iceberg_s3_secret_access_key,
            }
        return {name: str(value) for name, value in options.items() if value} | self._tls_options

    @property
    def _tls_options(self) -> dict[str, Any]:
        if not self.has_tls_settings:
            return {}
        tls = self.tls
        client = {name: path for name, path in (("cert", tls.certificate_file), ("key", tls.key_file)) if path}
        return {"ssl": {"cabundle": tls.ca_file if tls.verifies_certificate else False, "client": client}}


@final
class IcebergSink(SinkConnector[IcebergSettings]):
    """Each table has the columns of its relation, and one row for each key."""

    @classmethod
    async def validate(cls, settings: IcebergSettings) -> Mapping[str, str]:
        """Check that the tables have a location, and the settings of the catalog."""
        if settings.iceberg_catalog and not settings.iceberg_catalog.startswith(("http://", "https://")):
            return {"iceberg.catalog": "the catalog is not an HTTP URL"}
        if not settings.iceberg_catalog and not settings.iceberg_warehouse.startswith("/"):
            return {"iceberg.warehouse": "without iceberg.catalog, the warehouse must be the absolute path of a directory"}
        if (settings.iceberg_rest_signing_name or settings.iceberg_rest_signing_region) and not settings.iceberg_rest_sigv4_enabled:
            return {"iceberg.rest.sigv4.enabled": "a signing name or region needs rest.sigv4-enabled=true"}
        if settings.tls_key_password:
            return {"tls.key.password": "pyiceberg cannot use an encrypted client key: decrypt it with `openssl pkey`"}
        try:
            settings.tls.check_scheme(is_encrypted=settings.iceberg_catalog.startswith("https"))
            settings.tls.context()
        except SettingError as error:
            return {"tls.mode": str(error)}
        if settings.iceberg_rest_sigv4_enabled and find_spec("boto3") is None:
            return {"iceberg.rest.sigv4.enabled": f"SigV4 needs boto3 on the Connect worker: {install_command('aws')}"}
        return {}

    @classmethod
    def row_target(cls, settings: IcebergSettings) -> RowTarget:
        """Raises Misuse if a library is not installed."""
        try:
            from odradek.connect.connectors.targets.iceberg import IcebergTarget
        except ImportError:
            raise Misuse(f"an Iceberg sink needs pyiceberg and pyarrow: {install_command('tables')}") from None
        return IcebergTarget(settings)

    async def open(self) -> None:
        """The row layer runs the target without this object."""
        raise ConnectError("iceberg-sink runs only for CREATE SINK. To write a topic to Iceberg, set odradek.iceberg.enable on the topic")
