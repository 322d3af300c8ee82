"""Parses the addresses of the HTTP servers that Streams applications and workers can start."""

from __future__ import annotations

import re

from odradek.base.errors import SettingError


def split_host_port(text: str) -> tuple[str, int] | None:
    """Parse `host:port`, which may start with a scheme as in Kafka Streams. Return None for any other text."""
    found = re.fullmatch(r"(?:[0-9a-zA-Z\-%._]*://)?\[?([0-9a-zA-Z\-%._:]+?)\]?:([0-9]{1,5})", text.strip())
    return None if found is None or int(found[2]) > 0xFFFF else (found[1], int(found[2]))


def parse_listen_address(setting_name: str, text: str) -> tuple[str, int]:
    """A port alone means loopback. Raises SettingError."""
    address = split_host_port(f"127.0.0.1:{text}" if text.isdigit() else text)
    if address is None or address[1] == 0 or "/" in text:
        raise SettingError(f"{setting_name}={text} must be a port or host:port, and the port must not be 0")
    return address
