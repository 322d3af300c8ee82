"""Finds the secrets of a connector, including the settings that only its plugin declares as passwords."""

from __future__ import annotations

from collections.abc import Mapping
from http import HTTPStatus

from odradek.console.cluster.services import Service
from odradek.console.errors import Failure


async def password_settings(worker: Service, config: Mapping[str, str]) -> set[str]:
    """The settings of type PASSWORD, or none if the worker does not have the plugin."""
    try:
        definitions = await worker.call("GET", "connector-plugins", config.get("connector.class", ""), "config")
    except Failure as failure:
        if failure.status != HTTPStatus.NOT_FOUND:
            raise
        return set()
    return {one["name"] for one in definitions or () if one["type"] == "PASSWORD"}
