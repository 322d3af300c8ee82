"""Chooses one of several servers of a service, such as the Connect workers of a context.

The choice precedes the request, which is then sent only once: a statement whose response was lost may have taken effect. The probes carry
no credentials. A single server is never probed.
"""

from __future__ import annotations

import re
import ssl
from functools import lru_cache
from http import HTTPStatus
from http.client import HTTPException
from typing import Final, final
from urllib.parse import urlsplit

from odradek.net.http_client import HttpClient

PROBE_S_MAX: Final = 2.0
REMEMBERED_SERVICES_MAX: Final = 64
# A comma before the `@` of a URL belongs to its password.
_SEPARATOR: Final = re.compile(r",(?![^/]*@)")


def split_urls(urls: str) -> list[str]:
    """Split a comma-separated list, and add `http://` where the scheme is missing."""
    parts = (part.strip() for part in (_SEPARATOR.split(urls) if "://" in urls else urls.split(",")))
    return [part if "://" in part else f"http://{part}" for part in parts]


def choose_server(urls: str, tls: ssl.SSLContext | None) -> str:
    """Return a server that is ready, or else one that responds, or else one whose error is worth reporting. This blocks."""
    return _servers_of(urls).choose(tls)


@final
class _Servers:
    """The previous choice is probed first, so a server that is down costs a process only one timeout."""

    def __init__(self, urls: str) -> None:
        self._urls = split_urls(urls)
        self._chosen = self._urls[0]

    def choose(self, tls: ssl.SSLContext | None) -> str:
        if len(self._urls) == 1:
            return self._chosen
        unready, others = [], []
        for url in dict.fromkeys([self._chosen, *self._urls]):
            try:
                if _is_ready(url, tls):
                    self._chosen = url
                    return url
                unready.append(url)
            except ConnectionRefusedError:
                continue
            except OSError, HTTPException, ValueError:
                # The server may be only slow, or have a certificate that the user should learn about.
                others.append(url)
        return (*unready, *others, self._chosen)[0]


_servers_of: Final = lru_cache(REMEMBERED_SERVICES_MAX)(_Servers)


def _is_ready(url: str, tls: ssl.SSLContext | None) -> bool:
    address = urlsplit(url)
    client = HttpClient(address.hostname or "", address.port, is_tls=address.scheme == "https", timeout_s=PROBE_S_MAX, tls=tls)
    # Other vendors' servers lack the route, and respond with 401 or 404.
    return client.request("GET", f"{address.path.rstrip('/')}/readyz", None, {}).status < HTTPStatus.INTERNAL_SERVER_ERROR
