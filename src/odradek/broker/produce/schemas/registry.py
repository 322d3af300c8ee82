"""The broker's connection to the schema registry. Its calls block and run in threads."""

from __future__ import annotations

import base64
import json
from http import HTTPStatus
from http.client import HTTPException
from typing import Any, Final, final

from odradek.base.errors import OdradekError, SettingError
from odradek.broker.produce.schemas.lookups import RegistryUnavailable
from odradek.broker.produce.schemas.subjects import rejection_reason
from odradek.config.broker import own_settings as setting
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.config.settings import Settings
from odradek.config.topic.log_configuration import SubjectRule
from odradek.net.client_tls import tls_context
from odradek.net.http_client import HttpClient
from odradek.net.registry_address import RegistryAddress, parse_registry_address

TIMEOUT_S: Final = 2.0
SCHEMA_NOT_FOUND: Final = 40403
_UNAVAILABLE: Final = (HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)


@final
class Registry:
    """Thread-safe. Errors are `OdradekError`s without secrets, because producers see them."""

    def __init__(self, settings: Settings) -> None:
        urls = (settings[setting.SCHEMA_REGISTRY_URL] or "").replace(",", " ").split()
        if not urls:
            raise SettingError(f"{setting.SCHEMA_REGISTRY_URL.name} is not set on this broker")
        if settings[setting.SCHEMA_REGISTRY_CREDENTIALS_SOURCE].upper() not in ("URL", "USER_INFO"):
            raise SettingError(f"{setting.SCHEMA_REGISTRY_CREDENTIALS_SOURCE.name} must be URL or USER_INFO")
        try:
            addresses = [parse_registry_address(url) for url in urls]
        except OdradekError:
            # After a split at a comma in the password, the original message would quote a part of it.
            raise SettingError(f"{setting.SCHEMA_REGISTRY_URL.name} is not a list of URLs with percent-encoded credentials") from None
        given = {name.removeprefix("confluent."): text for name, text in settings.given.items() if name in setting.OWN_SETTINGS}
        security = Settings.of({row.name: row for row in SECURITY_SETTINGS}, given)
        tls = tls_context(security) if any(one.is_tls for one in addresses) else None
        self._settings = settings
        self._preferred = addresses[0]
        self._clients = {
            one: HttpClient(one.host, one.port, is_tls=one.is_tls, timeout_s=TIMEOUT_S, tls=tls, reuses_connections=True)
            for one in addresses
        }

    def rejection_reason(self, topic: str, rule: SubjectRule, frame: bytes) -> str:
        return rejection_reason(self._get, topic, rule, frame)

    def close(self) -> None:
        for client in self._clients.values():
            client.close()

    def _get(self, path: str) -> Any:
        failures, has_responded = [], False
        for address in sorted(self._clients, key=lambda one: one != self._preferred):
            try:
                found = self._get_from(address, path)
            except (OSError, HTTPException) as error:
                failures.append(f"{address}: {error}")
            except OdradekError as error:
                has_responded = True
                failures.append(f"{address}: {error}")
            except ValueError:
                has_responded = True
                failures.append(f"{address}: the response is not JSON, or the token is not a valid header")
            else:
                self._preferred = address
                return found
        raise (OdradekError if has_responded else RegistryUnavailable)("; ".join(failures))

    def _get_from(self, address: RegistryAddress, path: str) -> Any:
        headers = {"Accept": "application/vnd.schemaregistry.v1+json"}
        if token := self._settings[setting.SCHEMA_REGISTRY_TOKEN]:
            headers["Authorization"] = f"Bearer {token}"
        elif user_info := self._settings[setting.SCHEMA_REGISTRY_USER_INFO] or address.user_info:
            headers["Authorization"] = f"Basic {base64.b64encode(user_info.encode()).decode()}"
        status, _, body = self._clients[address].request("GET", address.prefix + path, None, headers)
        if status == HTTPStatus.OK:
            return json.loads(body)
        if status == HTTPStatus.NOT_FOUND and path.startswith("/schemas/guids/") and self._get_from(address, "/schemas/types"):
            # This covers registries that have no GUIDs.
            return None
        # Any other 404 can come from a proxy or a wrong URL, and must not make a producer drop valid records.
        if status == HTTPStatus.NOT_FOUND and (path.startswith("/config/") or json.loads(body).get("error_code") == SCHEMA_NOT_FOUND):
            return None
        raise (HTTPException if status in _UNAVAILABLE else OdradekError)(f"HTTP status {status} for {path}")
