"""Rewrites paths under `/contexts/{context}` to the ordinary routes, qualifying unqualified subjects with that context."""

from __future__ import annotations

from typing import Final
from urllib.parse import parse_qsl, unquote, urlencode

from odradek.registry.core.subjects import in_context, qualified
from odradek.web.paths import quoted_segment

_BEFORE_SUBJECT: Final = frozenset({"subjects", "deks", "config", "mode"})
_SUBJECT_PARAMETERS: Final = ("subject", "subjectPrefix")
# The query parameter that carries the context if the path has no subject.
_PARAMETER_BY_LIST: Final = {"subjects": "subjectPrefix", "schemas": "subjectPrefix"}


def without_context_prefix(path: str, query: str) -> tuple[str, str]:
    """Return the equivalent path and query without the prefix. Other paths are unchanged."""
    segments = path.split("/")
    if len(segments) < 4 or segments[1] != "contexts":
        return path, query
    context, rest = unquote(segments[2]).strip(":"), segments[3:]
    context = context if context.startswith(".") else f".{context}"
    for index, before in enumerate(rest[:-1]):
        if before in _BEFORE_SUBJECT:
            rest[index + 1] = quoted_segment(in_context(context, unquote(rest[index + 1])))
            break
    parameters = dict(parse_qsl(query, keep_blank_values=True))
    for name in _SUBJECT_PARAMETERS:
        if name in parameters:
            parameters[name] = in_context(context, parameters[name])
    if len(rest) == 1 and rest[0] in ("config", "mode"):
        rest.append(quoted_segment(qualified(context, "") or ":.:"))
    elif len(rest) == 1 and rest[0] in _PARAMETER_BY_LIST:
        parameters.setdefault(_PARAMETER_BY_LIST[rest[0]], qualified(context, ""))
    elif rest[0] == "schemas":
        parameters.setdefault("subject", qualified(context, ""))
    return "/" + "/".join(rest), urlencode(parameters)
