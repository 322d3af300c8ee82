"""Keeps other web sites from using the console through a user's browser.

The Host check defeats DNS rebinding. The Origin and Fetch Metadata checks reject cross-site requests, in addition to the CSRF token. The
content security policy allows only the console's own files, so markup that escaped the templates could not run.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from starlette.datastructures import Headers

from odradek.console.errors import Failure
from odradek.net.origins import is_allowed_host, is_cross_origin

RESPONSE_HEADERS: Final = {
    "content-security-policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "x-content-type-options": "nosniff",
    "x-frame-options": "DENY",
    "referrer-policy": "same-origin",
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
    "cache-control": "no-store",
}


def check_request(method: str, headers: Headers, allowed_hosts: Collection[str]) -> None:
    """Raise Failure unless the request comes from the console's own pages or is a plain navigation."""
    if not is_allowed_host(headers.get("host", ""), allowed_hosts):
        raise Failure("This host name is not allowed", "Start the console with --allowed-host NAME to use it.", status=403)
    if is_cross_origin(headers, is_link=method in ("GET", "HEAD") and headers.get("sec-fetch-dest") == "document"):
        raise Failure("Cross-site requests are not allowed", status=403)
