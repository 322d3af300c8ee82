"""Serves the console under a path prefix, from `--base-path` or a reverse proxy's `X-Forwarded-Prefix`.

The proxy may strip the prefix or keep it. Routes see the path without it, and every URL that the console writes starts with it.
"""

from __future__ import annotations

import re
from typing import Final

from starlette.datastructures import Headers
from starlette.types import Scope

from odradek.console.errors import Failure

PREFIX_KEY: Final = "odradek.prefix"
PREFIX_LENGTH_MAX: Final = 200
PREFIX_RULE: Final = "Use a path such as /kafka, of letters, digits and -._~:@, whose first segment is not c, static or health."
# A prefix cannot name another host, or be mistaken for one of the console's own paths.
_PREFIX: Final = re.compile(r"(?!/(?:c|static|health)(?:/|$))(?:/(?!\.\.?(?:/|$))[\w.~:@-]+)*", re.ASCII)


def is_valid_prefix(prefix: str) -> bool:
    return len(prefix) <= PREFIX_LENGTH_MAX and _PREFIX.fullmatch(prefix) is not None


def without_prefix(scope: Scope, base_path: str) -> Scope:
    """The request with its prefix moved from the path to `PREFIX_KEY`. Raises Failure if the proxy's header is invalid."""
    prefix = base_path or Headers(scope=scope).get("x-forwarded-prefix", "").rstrip("/")
    if not is_valid_prefix(prefix):
        raise Failure("The X-Forwarded-Prefix header is invalid", PREFIX_RULE)
    path = scope["path"]
    if f"{path}/".startswith(f"{prefix}/"):
        path = path.removeprefix(prefix) or "/"
    return {**scope, "path": path, PREFIX_KEY: prefix}
