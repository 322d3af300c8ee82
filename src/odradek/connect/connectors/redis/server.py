"""Redis connection settings and the client, compatible with Redis' own connectors and with Jeremy Custenborder's.

The client never retries automatically, because an interrupted XADD may have been applied. The connector decides whether to retry.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from odradek.base.errors import Misuse, OdradekError, SettingError
from odradek.base.install_hint import install_command
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import Tls, TlsSettings

DEFAULT_PORT: Final = 6379
# This connector writes keys and values unchanged, to database 1 by default.
CACHE_CLASS: Final = "com.github.jcustenborder.kafka.connect.redis.RedisSinkConnector"
# The server temporarily rejects all writes: it cannot save to its disk, has too few replicas, or is running a script.
# In a pipeline's error, redis-py up to at least 8.0 shows the server's message as a tuple.
_NO_WRITES: Final = re.compile(r"(?:^|caused error: (?:\(['\"])?)(?:MISCONF|NOREPLICAS|BUSY) ")
# A key of another type, an invalid number, an empty or oversized value, invalid JSON, a rejected sample, and a full stream.
_RECORD_ERROR: Final = re.compile(
    r"WRONGTYPE|wrong Redis type|not a valid float|not a number|wrong number of arguments|exceeds maximum allowed size"
    r"|at line \d+ column \d+|TSDB: |exhausted the last possible ID"
)

INERT: Final[Mapping[str, str]] = {
    "redis.pool": "a task opens the connections that it needs, at most two",
    "redis.auto.reconnect.enabled": "a lost connection is always reopened",
    "redis.operation.timeout.ms": "see redis.timeout",
    "redis.request.queue.size": "each batch is sent after the previous one is written",
    "redis.socket.connect.timeout.ms": "see redis.timeout",
    "redis.socket.keep.alive.enabled": "it is always on",
    "redis.socket.tcp.no.delay.enabled": "it is always on",
    "redis.ssl.provider": "there is one",
    **each("redis.connection.attempts redis.connection.retry.delay.ms", "the worker retries with its own backoff"),
}
UNSUPPORTED: Final[Mapping[str, Unsupported]] = {
    **each("redis.ssl.keystore.path redis.ssl.keystore.password", Unsupported("use PEM files in redis.key.file and redis.key.cert")),
    **each("redis.ssl.truststore.path redis.ssl.truststore.password", Unsupported("use a PEM file in redis.cacert")),
}


@dataclass(frozen=True, kw_only=True)
class RedisServerSettings(TlsSettings):
    """The server is specified either by `redis.uri` or by the individual settings."""

    redis_uri: str = setting("The server's URI, such as redis://127.0.0.1:6379/0, or rediss:// for TLS.", default="")
    redis_host: str = setting("The host of the server, if redis.uri is not set.", default="localhost")
    redis_port: int = setting("The port of the server.", default=DEFAULT_PORT, minimum=1, maximum=65_535)
    redis_hosts: tuple[str, ...] = setting(
        "An alternative to redis.host and redis.port, as host:port. A cluster tries all entries; otherwise only the first is used.",
        default=(),
    )
    redis_database: int | None = setting("The database number.", default=None, minimum=0)
    redis_username: str = setting("The user.", default="")
    redis_password: Password | None = setting("The user's password.", default=None)
    redis_cluster: bool = setting("Whether the server is a Redis Cluster.", default=False)
    redis_client_mode: str = setting("An alternative to redis.cluster.", default="Standalone", one_of=("Standalone", "Cluster"))
    redis_tls: bool = setting("Whether to connect with TLS.", default=False)
    redis_ssl_enabled: bool = setting("An alternative to redis.tls.", default=False)
    redis_insecure: bool = setting("Do not verify the server's certificate.", default=False)
    redis_cacert: str = setting("A PEM file with the CA certificates to trust.", default="")
    redis_key_file: str = setting("A PEM file with the client key.", default="")
    redis_key_cert: str = setting("A PEM file with the client certificate.", default="")
    redis_key_password: Password | None = setting("The password of the client key.", default=None)
    redis_timeout: int = setting("How long to wait for a connection or a response, in seconds.", default=60, minimum=1)

    @property
    def is_cluster(self) -> bool:
        """Whether the server is a Redis Cluster."""
        return self.redis_cluster or self.redis_client_mode.lower() == "cluster"


def uses_cache_defaults(config: Mapping[str, str]) -> bool:
    """Whether the configuration names Jeremy Custenborder's connector, which writes keys and values unchanged."""
    return config.get("connector.class") == CACHE_CLASS


def redis_client(settings: RedisServerSettings, config: Mapping[str, str]) -> Any:
    """Create a `redis.asyncio` client that connects on first use. Sequential commands use the same connection.

    The return type is `Any` because the library's annotations allow `str` replies, which this client never returns.

    Raises:
        Misuse: the library is not installed.
        SettingError: the address is invalid.
    """
    try:
        from redis.asyncio import Redis, RedisCluster
        from redis.asyncio.cluster import ClusterNode
        from redis.asyncio.retry import Retry
        from redis.backoff import NoBackoff
    except ImportError:
        raise Misuse(f"the Redis connectors need the redis library: {install_command('connect')}") from None
    # All servers support RESP2, and with it they report a missing password clearly.
    options: dict[str, Any] = {"socket_timeout": settings.redis_timeout, "socket_connect_timeout": settings.redis_timeout, "protocol": 2}
    options |= {"username": settings.redis_username} if settings.redis_username else {}
    options |= {"password": str.__str__(settings.redis_password)} if settings.redis_password else {}
    tls = _tls_of(settings)
    is_tls = tls.is_required
    if is_tls:
        options |= _tls_options(tls)
    database = settings.redis_database if settings.redis_database is not None else int(uses_cache_defaults(config))
    address = settings.redis_uri or f"redis{'s' if is_tls else ''}://{_hosts(settings)[0]}"
    retry = Retry(NoBackoff(), 0)
    try:
        if settings.is_cluster:
            others = [] if settings.redis_uri else [host.rpartition(":") for host in _hosts(settings)[1:]]
            options["startup_nodes"] = [ClusterNode(name.strip("[]"), int(port)) for name, _, port in others] or None
            return RedisCluster.from_url(address, cluster_error_retry_attempts=0, **options)
        if settings.redis_database is not None or not settings.redis_uri:
            options["db"] = database
        return Redis.from_url(address, retry=retry, **options)
    except ValueError as error:
        raise SettingError(
            f"{settings.redis_uri.rpartition('@')[2] or ', '.join(_hosts(settings))} is not the address of a Redis server: {error}"
        ) from error


def _hosts(settings: RedisServerSettings) -> list[str]:
    hosts = settings.redis_hosts or (f"{settings.redis_host}:{settings.redis_port}",)
    return [host if host.rpartition(":")[2].isdigit() else f"{host}:{DEFAULT_PORT}" for host in hosts]


def _tls_of(settings: RedisServerSettings) -> Tls:
    """Raises SettingError if the settings contradict `redis.uri`. Redis cannot negotiate TLS, so an optional mode means plaintext."""
    is_encrypted = settings.redis_tls or settings.redis_ssl_enabled or settings.redis_uri.startswith("rediss:")
    original = Tls(
        mode="disable" if not is_encrypted else "require" if settings.redis_insecure else "verify-full",
        ca_file=None if settings.redis_insecure else settings.redis_cacert or None,
        certificate_file=settings.redis_key_cert or None,
        key_file=settings.redis_key_file or None,
        key_password=settings.redis_key_password,
    )
    tls = settings.tls_over(original)
    if is_encrypted and not tls.is_required:
        raise SettingError(f"tls.mode={tls.mode} contradicts the Redis settings that request TLS")
    if settings.redis_uri:
        tls.check_scheme(is_encrypted=settings.redis_uri.startswith("rediss:"))
    return tls


def _tls_options(tls: Tls) -> dict[str, Any]:
    return {
        "ssl_cert_reqs": "required" if tls.verifies_certificate else "none",
        "ssl_check_hostname": tls.verifies_host_name,
        "ssl_ca_certs": tls.ca_file,
        "ssl_keyfile": tls.key_file,
        "ssl_certfile": tls.certificate_file,
        "ssl_password": str.__str__(tls.key_password) if tls.key_password else None,
    }


def failure_of(error: Exception) -> OdradekError:
    """Translate a client error to a RetriableError if it is transient, and to a ConnectError otherwise."""
    from redis import exceptions

    passing = (
        exceptions.ConnectionError, exceptions.TimeoutError, exceptions.ReadOnlyError, exceptions.OutOfMemoryError,
        exceptions.ClusterDownError, exceptions.MasterDownError, exceptions.TryAgainError, exceptions.WatchError, OSError,
    )  # fmt: skip
    # A cluster client wraps the error of the last node that it has tried.
    cause = error.__cause__ if isinstance(error, exceptions.RedisClusterException) and error.__cause__ else error
    is_passing = isinstance(cause, passing) and not isinstance(cause, exceptions.AuthenticationError | exceptions.AuthorizationError)
    text = f"Redis: {str(error) or type(error).__name__}"
    return RetriableError(text) if is_passing or _NO_WRITES.search(str(error)) else ConnectError(text)


def is_record_error(error: Exception) -> bool:
    """Whether Redis has certainly rejected a command for its key or its value. Any other error could hit every record."""
    return _RECORD_ERROR.search(str(error)) is not None
