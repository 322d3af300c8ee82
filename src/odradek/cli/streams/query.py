"""`odradek streams query`: reads a store through the HTTP server of any instance of an application."""

from __future__ import annotations

import argparse
import base64
import json
import os
import time
from http.client import HTTPException
from pathlib import Path
from typing import Any, Final, final
from urllib.parse import quote, unquote, urlencode, urlsplit

from odradek.cli.common.durations import duration_ms
from odradek.cli.common.offset_argument import offset_argument
from odradek.cli.output.report import Report, add_output_argument, listing
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.net.default_tls import default_context
from odradek.net.http_client import HttpClient

URL_DEFAULT: Final = "http://127.0.0.1:8090"
URL_VARIABLE: Final = "ODRADEK_STREAMS_URL"
TOKEN_VARIABLE: Final = "ODRADEK_STREAMS_TOKEN"
_PAGE_ENTRIES: Final = 1_000
_RETRY_S: Final = 0.25
_PARAMETERS: Final = ("key", "from_key", "to_key", "prefix", "from_time", "to_time", "partition")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("store", nargs="?", metavar="STORE", help="without it, list the stores")
    parser.add_argument("key", nargs="?", metavar="KEY", help="text, a number or JSON; without it, all keys")
    parser.add_argument("--from-key", metavar="KEY", help="the first key of a range")
    parser.add_argument("--to-key", metavar="KEY", help="the last key of a range")
    parser.add_argument("--prefix", metavar="TEXT", help="only keys that start with this")
    parser.add_argument("--from", dest="from_time", type=_time_ms, metavar="TIME", help="of windows: 2h, 2026-01-31T12:00, epoch ms")
    parser.add_argument("--until", dest="to_time", type=_time_ms, metavar="TIME", help="the inclusive end of the time range")
    parser.add_argument("-n", "--limit", type=int, default=100, metavar="COUNT", help="default: 100")
    parser.add_argument("--partition", metavar="N|all", help="for topics with a custom partitioner")
    parser.add_argument("--stale", action="store_true", help="accept answers from standbys and restoring tasks")
    parser.add_argument("--raw", action="store_true", help="keys and values are serialized bytes in Base64")
    parser.add_argument("--url", help=f"default: ${URL_VARIABLE}, else {URL_DEFAULT}")
    parser.add_argument("--ca", type=Path, metavar="FILE", help="the CA certificates for an https URL")
    parser.add_argument("--timeout", type=duration_ms, default="30s", metavar="TIME", help="how long to wait for a rebalance; default: 30s")
    add_output_argument(parser)


def _time_ms(text: str) -> int:
    if text.isascii() and text.isdigit():
        return int(text)
    parsed = offset_argument(text)
    if parsed.offset is not None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a time")
    return time.time_ns() // 1_000_000 if parsed.is_end else parsed.timestamp_ms or 0


def run(options: argparse.Namespace) -> int:
    if options.limit < 1:
        raise CommandFailed("--limit must be positive", code=ExitCode.WRONG_USAGE)
    server = _Server(options)
    if options.store is None:
        return listing(options.output, ("store", "kind", "global"), server.get("/stores"), none="no named stores").show()
    parameters = {name: getattr(options, name) for name in _PARAMETERS if getattr(options, name) is not None}
    parameters |= {name: "true" for name in ("stale", "raw") if getattr(options, name)}
    entries: list[dict[str, object]] = []
    while True:
        parameters["limit"] = min(options.limit - len(entries), _PAGE_ENTRIES)
        page = server.get(f"/stores/{quote(options.store, safe='')}?{urlencode(parameters)}")
        entries += page["entries"]
        parameters["cursor"] = page["cursor"]
        if page["cursor"] is None or len(entries) >= options.limit:
            break
    if not entries and options.key is not None:
        return Report(failures=[CommandFailed(f"the store {options.store} has no entry for the key {options.key!r}")]).show()
    report = listing(options.output, tuple(entries[0]) if entries else ("key", "value"), entries, none="no entries")
    if page["cursor"] is not None:
        report.notes.append(f"stopped after {len(entries)} entries; increase --limit for more")
    return report.show()


@final
class _Server:
    """Credentials come from the URL, or as a Bearer token from the environment."""

    def __init__(self, options: argparse.Namespace) -> None:
        text = options.url or os.environ.get(URL_VARIABLE) or URL_DEFAULT
        try:
            url = urlsplit(text if "://" in text else f"http://{text}")
            if url.scheme not in ("http", "https") or not url.hostname or url.port == 0:
                raise ValueError
        except ValueError:
            raise CommandFailed("--url must be of the form http://HOST:PORT or https://HOST:PORT", code=ExitCode.WRONG_USAGE) from None
        if options.ca is not None and url.scheme != "https":
            raise CommandFailed("--ca needs an https URL", code=ExitCode.WRONG_USAGE)
        self._name, self._base = url.netloc.rpartition("@")[2], url.path.rstrip("/")
        self._timeout_s = options.timeout / 1_000
        self._headers = {}
        if url.username is not None:
            credentials = f"{unquote(url.username)}:{unquote(url.password or '')}"
            self._headers["Authorization"] = f"Basic {base64.b64encode(credentials.encode()).decode()}"
        elif token := os.environ.get(TOKEN_VARIABLE):
            self._headers["Authorization"] = f"Bearer {token.strip()}"
        tls = None if options.ca is None else default_context(options.ca)
        self._client = HttpClient(url.hostname, url.port, is_tls=url.scheme == "https", timeout_s=self._timeout_s, tls=tls)

    def get(self, target: str) -> Any:
        """Return the response's JSON. A store that is unavailable is retried until the timeout."""
        deadline_s = time.monotonic() + self._timeout_s
        while True:
            try:
                response = self._client.request("GET", self._base + target, None, self._headers)
                body = json.loads(response.body)
            except (OSError, HTTPException, ValueError) as error:
                help_line = "start the application with --listen or query.listener, and pass its address with --url"
                raise CommandFailed(f"cannot query {self._name}: {error}", help_line=help_line) from error
            if response.status == 200:
                return body
            message = str(body.get("message") if isinstance(body, dict) else body)
            message = message if message.isprintable() else ascii(message)
            if response.status == 401:
                raise CommandFailed(
                    f"{self._name} requires credentials", help_line=f"put USER:PASSWORD@ in the URL, or set {TOKEN_VARIABLE}"
                )
            if response.status not in (429, 503):
                raise CommandFailed(message)
            if time.monotonic() + _RETRY_S > deadline_s:
                raise CommandFailed(message, help_line="increase --timeout, or add --stale", code=ExitCode.TIMED_OUT)
            time.sleep(_RETRY_S)
