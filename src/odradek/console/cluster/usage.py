"""Requests from a cluster's services which topics and groups they use, with the signed-in user's permissions."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from http import HTTPStatus

from odradek.console.cluster.access import Access
from odradek.console.errors import Failure
from odradek.services.core.usage import USAGE_PATH, Usage, Use, parse_uses
from odradek.web.service_topics import add_guesses


async def usage_of(access: Access, topics: Collection[str] = (), *, is_complete: bool = False) -> Usage:
    """What the services report, and the guesses for `topics`, which also cover a service that does not respond.

    Raises ClientError, and with `is_complete` Failure if a service does not respond.
    """
    cluster = access.cluster
    urls = [url for url in (*(cluster.registry or "").split(","), cluster.connect, cluster.sql) if url]
    usage = Usage()
    if urls:
        cluster_id = (await access.admin.describe_cluster()).cluster_id
        for uses in await asyncio.gather(*(_reported(access, url.strip(), cluster_id, is_required=is_complete) for url in urls)):
            usage.add(uses)
    await add_guesses(usage, access.admin, topics)
    return usage


def protected_failure(name: str, use: Use, command: str, problem: str = "that would be lost") -> Failure:
    detail = f"Nothing was changed, because {problem}. Only the command line can override this."
    return Failure(f"{name} {use.purpose}", detail, status=409, command=f"{command} --force")


async def _reported(access: Access, url: str, cluster_id: str | None, *, is_required: bool) -> list[Use]:
    try:
        response = await access.service("A service", url).call("GET", *USAGE_PATH.strip("/").split("/"))
        return parse_uses(response, cluster_id)
    except Failure as failure:
        if is_required and failure.status == HTTPStatus.SERVICE_UNAVAILABLE:
            raise
        return []
    except ValueError:
        return []
