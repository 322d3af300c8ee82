"""The settings of a worker: those of its HTTP server, and any setting of a consumer."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.config.client.admin_settings import ADMIN_SETTINGS
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.config.client.context_settings import BOOTSTRAP_DEFAULT
from odradek.config.client.load import load_client_settings
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.config.declaration import listing, optional_string, password
from odradek.config.listen_address import parse_listen_address
from odradek.config.setting import Setting

BOOTSTRAP_SERVERS: Final = "bootstrap.servers"
GROUP_ID: Final = "group.id"

HTTP_LISTENER: Final = optional_string("http.listener", "The host:port of the server for probes and metrics. A port alone means 127.0.0.1.")
HTTP_USERS: Final = optional_string("http.users.file", "The users file with which the server authenticates requests for metrics.")
HTTP_CERTIFICATE: Final = optional_string("http.ssl.certificate.location", "The server's PEM certificate chain, which enables TLS.")
HTTP_KEY: Final = optional_string("http.ssl.key.location", "The PEM key, unless it is in the certificate's file.")
HTTP_KEY_PASSWORD: Final = password("http.ssl.key.password", "The password of that key.")
HTTP_ALLOWED_HOSTS: Final = listing("http.allowed.hosts", (), "The DNS names by which the server is reached, other than the machine's.")

HTTP_SETTINGS: Final[tuple[Setting[object], ...]] = (
    HTTP_LISTENER,
    HTTP_USERS,
    HTTP_CERTIFICATE,
    HTTP_KEY,
    HTTP_KEY_PASSWORD,
    HTTP_ALLOWED_HOSTS,
)
_TABLE: Final = {**CONSUMER_SETTINGS, **{setting.name: setting for setting in HTTP_SETTINGS}}
_DEFAULTS: Final = {BOOTSTRAP_SERVERS: BOOTSTRAP_DEFAULT}
_NOT_IN_TOPIC_NAMES: Final = re.compile("[^a-zA-Z0-9._-]")


@final
class WorkerSettings:
    """The constructor raises SettingError."""

    def __init__(self, given: Mapping[str, object]) -> None:
        self.values = load_client_settings(_TABLE, {**_DEFAULTS, **{name: value for name, value in given.items() if value is not None}})
        self.consumer = {name: text for name, text in self.values.given.items() if name in CONSUMER_SETTINGS}
        self.admin = {name: text for name, text in self.consumer.items() if name in ADMIN_SETTINGS and ADMIN_SETTINGS[name].acts}
        self.group_id = self.consumer.get(GROUP_ID, "")
        if not self.group_id:
            raise SettingError("a worker needs a group.id, under which it commits its progress")
        self._check_dependents(HTTP_LISTENER, HTTP_USERS, HTTP_CERTIFICATE, HTTP_ALLOWED_HOSTS)
        self._check_dependents(HTTP_CERTIFICATE, HTTP_KEY, HTTP_KEY_PASSWORD)
        listener = self.values[HTTP_LISTENER]
        self.listener = parse_listen_address(HTTP_LISTENER.name, listener) if listener else None

    def _check_dependents(self, needed: Setting[object], *dependents: Setting[object]) -> None:
        for setting in filter(self.values.is_given, dependents):
            if not self.values[setting]:
                raise SettingError(f"{setting.name} must not be empty")
            if not self.values[needed]:
                raise SettingError(f"{setting.name} needs {needed.name}")

    def producer(self, given: Mapping[str, object]) -> dict[str, object]:
        """The producer of `send` connects as the consumer does."""
        if given.get("transactional.id") is not None or str(given.get("acks")) == "0":
            raise SettingError("producer_settings cannot have transactional.id or acks=0, because a commit waits for acknowledgements")
        shared = {name: text for name, text in self.admin.items() if name in PRODUCER_SETTINGS and PRODUCER_SETTINGS[name].acts}
        return {**shared, **given}

    def dead_letter_topic(self, template: str | None) -> str | None:
        """A group id can have characters that a topic name cannot."""
        return template and template.replace("{group}", _NOT_IN_TOPIC_NAMES.sub("_", self.group_id))
