"""A client for schema registries with Confluent's REST API: Odradek's, Confluent's and Karapace.

    registry = RegistryClient("http://127.0.0.1:8081")
    order = registry.register("orders-value", Schema('{"type": "record", "name": "Order", "fields": []}'))

The client is blocking and thread-safe. It caches immutable results (schemas by id or version, and registrations), and caches a subject's
latest version for `latest.cache.ttl.sec`. In asyncio, call it in a thread (`await asyncio.to_thread(registry.register, ...)`).
"""

from __future__ import annotations

import base64
import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import replace
from types import TracebackType
from typing import Any, Final, Self, final
from urllib.parse import quote, urlencode
from uuid import UUID

from odradek.base.errors import Misuse
from odradek.config.client import registry_settings as setting
from odradek.config.client.load import Given, load_client_settings
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.config.settings import Settings
from odradek.net.client_tls import tls_context
from odradek.net.registry_address import RegistryAddress, parse_registry_address
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import RegistryRefused, RegistryUnavailable, refusal_error
from odradek.serde.http_exchange import HttpExchange, Patience
from odradek.serde.registered_schema import Refusal, RegisteredSchema, Schema, registered_schema_of

# A longer chain of references is taken to be a cycle.
REFERENCE_DEPTH_MAX: Final = 100
_TLS_PREFIX: Final = "schema.registry."
_TLS_SETTINGS: Final = {row.name: row for row in SECURITY_SETTINGS if row.name.startswith("ssl.")}
_NOT_FOUND: Final = 404
_SCHEMA_NOT_FOUND: Final = 40403
_ID_MAX: Final = 2**31 - 1
_UNREGISTERED_VERSION: Final = 2**31 - 1
_INCOMPATIBLE: Final = 409
_is_dry_run: Final = ContextVar("is_dry_run", default=False)
_forced_subject: Final = ContextVar("forced_subject", default="")


@contextmanager
def forced_registration(subject: str) -> Iterator[None]:
    """In this block, Odradek's registry and Karapace register a schema of this subject without a compatibility check."""
    token = _forced_subject.set(subject)
    try:
        yield
    finally:
        _forced_subject.reset(token)


@contextmanager
def dry_run_clients() -> Iterator[None]:
    """A client that is created in this block never registers a schema. It checks a new schema's compatibility, and returns the id 0."""
    token = _is_dry_run.set(True)
    try:
        yield
    finally:
        _is_dry_run.reset(token)


@final
class RegistryClient:
    """Settings have the names of Confluent's client: `RegistryClient(url, {"basic.auth.user.info": "me:secret"})`."""

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        settings: Given | None = None,
        *,
        token: Callable[[], str] | None = None,
        rng: random.Random | None = None,
        sleep: Callable[[float], None] = time.sleep,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        """`token` is called for each request and returns a bearer token. Use it for tokens that expire.

        Raises:
            SettingError: a setting is unknown or has an invalid value.
            Misuse: a URL is invalid, or settings contradict each other.
        """
        given = dict(settings or {}) | ({setting.SCHEMA_REGISTRY_URL.name: url} if url is not None else {})
        of_tls = {
            name.removeprefix(_TLS_PREFIX): given.pop(name) for name in list(given) if name.startswith(("ssl.", f"{_TLS_PREFIX}ssl."))
        }
        rows = load_client_settings(setting.REGISTRY_SETTINGS, given)
        addresses = [parse_registry_address(one) for one in rows[setting.SCHEMA_REGISTRY_URL]]
        proxy_host, proxy_port = rows[setting.PROXY_HOST].strip(), rows[setting.PROXY_PORT]
        if bool(proxy_host) is not (proxy_port > 0):
            raise Misuse("proxy.host and proxy.port must be set together")
        self._exchange = HttpExchange(
            addresses,
            _authorization(rows, token),
            headers=_headers(rows),
            proxy=(proxy_host, proxy_port) if proxy_host else None,
            patience=Patience(
                connect_s=rows[setting.HTTP_CONNECT_TIMEOUT_MS] / 1_000,
                read_s=rows[setting.HTTP_READ_TIMEOUT_MS] / 1_000,
                retries=rows[setting.MAX_RETRIES],
                pause_s=rows[setting.RETRIES_WAIT_MS] / 1_000,
                pause_s_max=rows[setting.RETRIES_MAX_WAIT_MS] / 1_000,
            ),
            tls=tls_context(load_client_settings(_TLS_SETTINGS, of_tls)) if any(one.is_tls for one in addresses) else None,
            rng=rng or random.Random(),
            sleep=sleep,
        )
        self._is_dry_run = _is_dry_run.get()
        count_max, age_s = rows[setting.MAX_SCHEMAS_PER_SUBJECT], rows[setting.LATEST_CACHE_TTL_SEC]
        self._by_id: BoundedCache[tuple[int | UUID, str, str], RegisteredSchema] = BoundedCache(count_max)
        self._by_version: BoundedCache[tuple[str, int, str], RegisteredSchema] = BoundedCache(count_max)
        self._registered: BoundedCache[tuple[str, Schema, str], RegisteredSchema] = BoundedCache(count_max)
        self._latest: BoundedCache[tuple[str, str], RegisteredSchema] = BoundedCache(
            rows[setting.LATEST_CACHE_SIZE], age_s_max=None if age_s < 0 else age_s, now_s=now_s
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections. The client can still be used."""
        self._exchange.close()

    # Schemas

    def schema(self, id: int | UUID, *, subject: str | None = None, form: str = "") -> RegisteredSchema:
        """Returns the schema with an id or GUID, even a deleted one. `form="serialized"` requests a Protobuf descriptor.

        Raises:
            RegistryRefused: there is no such schema.
            RegistryUnreachable: the registry cannot be reached.
        """

        def load() -> RegisteredSchema:
            if isinstance(id, int) and id > _ID_MAX:
                # Registries answer such an id with a plain 404, as for a wrong URL. But only a malformed record can have it.
                raise RegistryRefused(f"schema {id} was not found", Refusal(_NOT_FOUND, _SCHEMA_NOT_FOUND, "Schema not found"))
            path = f"/schemas/guids/{id}" if isinstance(id, UUID) else f"/schemas/ids/{id}"
            answer = self._get(path, f"schema {id}", f"schema {id} was not found", fetchMaxId="false", subject=subject, format=form)
            found = schema_in_response(answer)
            # The response omits the requested id or GUID.
            return replace(found, guid=id) if isinstance(id, UUID) else replace(found, id=id)

        return self._by_id.get((id, subject or "", form), load)

    def register(self, subject: str, schema: Schema, *, is_normalized: bool = False) -> RegisteredSchema:
        """Registers `schema` as the latest version of a subject, unless the subject already has it.

        Raises:
            RegistryRefused: the schema is invalid or incompatible (409).
        """

        path = registry_path("subjects", subject, "versions") + ("?normalize=true" if is_normalized else "")

        def load() -> RegisteredSchema:
            if self._is_dry_run:
                return self._try_registration(subject, schema, is_normalized)
            forced_path = f"{path}{'&' if is_normalized else '?'}force=true"
            answer = self._exchange.ask("POST", forced_path if _forced_subject.get() == subject else path, schema.as_json())
            if isinstance(answer, Refusal):
                raise refusal_error(f"the schema was not registered as {subject}", answer, _way_out(answer, subject))
            return schema_in_response(answer, schema)

        return self._registered.get((subject, schema, path), load)

    def _try_registration(self, subject: str, schema: Schema, is_normalized: bool) -> RegisteredSchema:
        # The registry cannot resolve a reference to a schema that this dry run has only pretended to register.
        if any(one.version == _UNREGISTERED_VERSION for one in schema.references):
            return _unregistered(subject, schema)
        try:
            return self.lookup(subject, schema, is_normalized=is_normalized)
        except RegistryRefused as error:
            if error.refusal.status != _NOT_FOUND:
                raise
        answer = self._exchange.ask("POST", registry_path("compatibility", "subjects", subject, "versions"), schema.as_json())
        if not isinstance(answer, Refusal) and not answer.get("is_compatible"):
            answer = Refusal(_INCOMPATIBLE, _INCOMPATIBLE, "it is incompatible with an earlier schema")
        if isinstance(answer, Refusal) and answer.status != _NOT_FOUND:
            raise refusal_error(f"the schema could not be registered as {subject}", answer, _way_out(answer, subject))
        return _unregistered(subject, schema)

    def lookup(self, subject: str, schema: Schema, *, is_normalized: bool = False, deleted: bool = False) -> RegisteredSchema:
        """Looks up the version of a subject that has `schema`. With `deleted`, soft-deleted versions are included.

        Raises:
            RegistryRefused: the subject does not have the schema.
        """

        query = "&".join(name for name, is_set in (("normalize=true", is_normalized), ("deleted=true", deleted)) if is_set)
        path = registry_path("subjects", subject) + (f"?{query}" if query else "")

        def load() -> RegisteredSchema:
            answer = self._exchange.ask("POST", path, schema.as_json())
            if isinstance(answer, Refusal):
                raise refusal_error(f"{subject} does not have this schema", answer, "register it first, or enable auto.register.schemas")
            return schema_in_response(answer, schema)

        return self._registered.get((subject, schema, path), load)

    def latest(self, subject: str, *, metadata: Mapping[str, str] | None = None, form: str = "") -> RegisteredSchema:
        """Returns the latest version of a subject, or the latest that has all these metadata properties.

        Raises:
            RegistryRefused: there is no such version.
        """
        wanted = sorted((metadata or {}).items())
        query = urlencode([*(("key", name) for name, _ in wanted), *(("value", value) for _, value in wanted)])

        def load() -> RegisteredSchema:
            path = (
                registry_path("subjects", subject, "metadata") + "?" + query
                if wanted
                else registry_path("subjects", subject, "versions", "latest")
            )
            return schema_in_response(self._get(path, f"the latest version of {subject}", f"{subject} has no such schema", format=form))

        return self._latest.get((subject, f"{form}?{query}"), load)

    def version(self, subject: str, version: int, *, form: str = "") -> RegisteredSchema:
        """Returns a version of a subject, even a soft-deleted one, because other schemas may refer to it.

        Raises:
            RegistryRefused: there is no such version.
        """

        def load() -> RegisteredSchema:
            path = registry_path("subjects", subject, "versions", str(version))
            what = f"version {version} of {subject}"
            return schema_in_response(self._get(path, what, f"{what} was not found", deleted="true", format=form))

        return self._by_version.get((subject, version, form), load)

    def referenced(self, schema: Schema, *, form: str = "") -> dict[str, Schema]:
        """Returns the transitive references of a schema by name, dependencies first.

        Raises:
            RegistryRefused: a reference is missing.
        """
        found: dict[str, Schema] = {}
        self._gather(schema, found, form, REFERENCE_DEPTH_MAX)
        return found

    def _gather(self, schema: Schema, found: dict[str, Schema], form: str, depth_left: int) -> None:
        if depth_left == 0:
            raise Misuse(f"references are nested more than {REFERENCE_DEPTH_MAX} levels deep: are they circular?")
        for reference in schema.references:
            if reference.name not in found:
                referred = self.version(reference.subject, reference.version, form=form).schema
                self._gather(referred, found, form, depth_left - 1)
                found[reference.name] = referred

    def ask(self, method: str, path: str, body: object = None) -> Any | Refusal:
        """Sends a request to any route, and returns the JSON response or the registry's error.

        Raises:
            RegistryUnreachable: the registry cannot be reached.
        """
        return self._exchange.ask(method, path, body)

    def _get(self, path: str, what: str, if_missing: str, **query: str | None) -> Mapping[str, Any]:
        """Raises RegistryRefused for an error response."""
        text = urlencode({name: value for name, value in query.items() if value})
        answer = self._exchange.ask("GET", path + ("&" if "?" in path else "?") * bool(text) + text)
        if isinstance(answer, Refusal):
            problem = if_missing if answer.status == _NOT_FOUND else f"{what} cannot be read"
            raise refusal_error(problem, answer, _way_out(answer, None))
        found: Mapping[str, Any] = answer
        return found


def registry_path(*segments: str) -> str:
    """Builds a path for `ask`. Segments are escaped, because a subject may contain any character."""
    return "".join(f"/{quote(segment, safe='')}" for segment in segments)


def schema_in_response(response: Any, asked: Schema | None = None) -> RegisteredSchema:
    """Parse a successful response. Raises RegistryUnavailable if it comes from another kind of server."""
    try:
        return registered_schema_of(response, asked)
    except (ValueError, TypeError, LookupError, AttributeError) as error:
        raise RegistryUnavailable(f"the schema registry's response cannot be read: {error}; check schema.registry.url") from error


def _unregistered(subject: str, schema: Schema) -> RegisteredSchema:
    return RegisteredSchema(schema, 0, UUID(int=0), subject, _UNREGISTERED_VERSION)


def _way_out(refusal: Refusal, subject: str | None) -> str:
    match refusal.status:
        case 401 | 403:
            return "check basic.auth.user.info or bearer.auth.token, and this user's permissions"
        case 404 if refusal.code == _NOT_FOUND:
            return "check schema.registry.url"
        case 409 if subject is not None:
            return f"give new fields a default and keep old ones, or change the level of {subject} with `odradek schema compatibility`"
        case _:
            return ""


def _authorization(rows: Settings, token: Callable[[], str] | None) -> Callable[[RegistryAddress], str | None]:
    user_info, static_token = rows[setting.BASIC_AUTH_USER_INFO], rows[setting.BEARER_AUTH_TOKEN]
    if user_info is not None and (token or static_token):
        raise Misuse("set either basic.auth.user.info or bearer.auth.token, not both")
    if user_info is not None and ":" not in user_info:
        raise Misuse("basic.auth.user.info must have the form user:password")
    if user_info is None and rows[setting.BASIC_AUTH_CREDENTIALS_SOURCE].upper() == "USER_INFO":
        raise Misuse("basic.auth.credentials.source=USER_INFO needs basic.auth.user.info")

    def authorization(address: RegistryAddress) -> str | None:
        if token is not None or static_token is not None:
            return f"Bearer {static_token if token is None else _current_token(token)}"
        basic = user_info or address.user_info
        return None if basic is None else f"Basic {base64.b64encode(basic.encode()).decode()}"

    return authorization


def _current_token(token: Callable[[], str]) -> str:
    try:
        return token()
    except Exception as error:  # the user's function, which may call an identity provider
        raise RegistryUnavailable(f"no bearer token for the schema registry is available: {type(error).__name__}: {error}") from error


def _headers(rows: Settings) -> dict[str, str]:
    named = {
        "target-sr-cluster": rows[setting.BEARER_AUTH_LOGICAL_CLUSTER],
        "Confluent-Identity-Pool-Id": rows[setting.BEARER_AUTH_IDENTITY_POOL_ID],
        "Odradek-Owner": rows[setting.ODRADEK_OWNER],
    }
    return {name: value for name, value in named.items() if value}
