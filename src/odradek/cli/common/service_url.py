"""Argument types for the URLs of HTTP services."""

from __future__ import annotations

import argparse
from urllib.parse import urlsplit


def service_url(text: str) -> str:
    url = text if "://" in text else f"http://{text}"
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0 and "@" not in parts.path
    except ValueError:
        is_valid = False
    if not is_valid or "?" in url or "#" in url:
        # The text is not repeated, because it may contain a password.
        raise argparse.ArgumentTypeError("expected a URL such as http://127.0.0.1:8083, with percent-encoded credentials if any")
    return url


def service_urls(text: str) -> str:
    # Imported late, because it loads the HTTP client.
    from odradek.net.server_choice import split_urls

    return ",".join(map(service_url, split_urls(text)))
