"""Common settings as typed keyword arguments. A keyword is the setting's name with underscores in place of dots."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal

from odradek.base.errors import SettingError
from odradek.config.client.common_settings import BOOTSTRAP_SERVERS
from odradek.config.client.load import Given, load_client_settings
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.value_text import given_text

Acks = Literal["all", -1, 0, 1]
CompressionType = Literal["none", "gzip", "snappy", "lz4", "zstd"]
OffsetReset = Literal["earliest", "latest", "none"]
GroupProtocol = Literal["classic", "consumer"]
IsolationLevel = Literal["read_committed", "read_uncommitted"]
SecurityProtocol = Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]
SaslMechanism = Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"]


def client_settings(
    table: Mapping[str, Setting[object]], bootstrap: str | Sequence[str] | None, settings: Given | None, **keywords: object
) -> Settings:
    """Merge the arguments of a client's constructor. None means unset, and `bootstrap` replaces `bootstrap.servers`.

    Raises:
        SettingError: a keyword conflicts with `settings`, or a setting is unknown or invalid.
    """
    if isinstance(bootstrap, Mapping):
        raise SettingError("the first argument is the bootstrap address: pass the dictionary as `settings=`")
    if isinstance(settings, str):
        raise SettingError("the arguments are the bootstrap address and a dictionary of settings: pass topics to `subscribe`")
    given = dict(settings or {})
    if bootstrap is not None:
        given[BOOTSTRAP_SERVERS.name] = bootstrap
    for keyword, value in keywords.items():
        if value is None:
            continue
        setting = table[keyword.replace("_", ".")]
        name, other = setting.name, given.get(setting.name)
        if other is not None and _meaning(setting, other) != _meaning(setting, value):
            values = "" if setting.is_sensitive else f" ({value!r} and {other!r})"
            raise SettingError(f"the argument {keyword} conflicts with the setting {name}{values}: pass only one of them")
        given[name] = value
    return load_client_settings(table, given)


def _meaning(setting: Setting[object], value: object) -> object:
    parsed = setting.parse(given_text(setting.name, value))
    return "all" if setting.name == "acks" and parsed == "-1" else parsed
