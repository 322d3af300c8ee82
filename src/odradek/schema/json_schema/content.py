"""The content model: what a schema allows for an undescribed property or position. That is anything, nothing, or a subschema."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import TypeAlias

import re2

from odradek.base.java.regex import translate
from odradek.schema.json_schema.finding import Compare, Findings, Found
from odradek.schema.json_schema.node import Kind, Nodes
from odradek.schema.json_schema.scalar_rules import in_capitals
from odradek.schema.json_schema.subschema import Subschema

Content: TypeAlias = Subschema | bool
"""True is anything, False is nothing."""

PATTERNS_KEPT_MAX = 256


def content_of(schema: Subschema | None, nodes: Nodes) -> Content:
    """A keyword that is absent allows anything, like `true` and `{}`."""
    kind = nodes.of(schema).kind if schema is not None else Kind.ANYTHING
    return True if kind is Kind.ANYTHING or schema is None else False if kind is Kind.NOTHING else schema


def first_content(schema: Subschema, keywords: tuple[str, ...], nodes: Nodes) -> Content:
    """The content model of the first keyword that is present."""
    return content_of(next((schema.one[keyword] for keyword in keywords if keyword in schema.one), None), nodes)


def property_content(schema: Subschema, name: str, nodes: Nodes) -> Content:
    """The content model of a property that is not in `properties`."""
    for pattern, behind in schema.named.get("patternProperties", {}).items():
        if _fits(pattern, name):
            return content_of(behind, nodes)
    return first_content(schema, ("additionalProperties", "unevaluatedProperties"), nodes)


def describe(content: Content, nodes: Nodes) -> str:
    """Describes a content model in explanations."""
    if isinstance(content, bool):
        return "anything" if content else "nothing"
    return nodes.describe(content)


def content_changes(old: Content, new: Content, keyword: str, nodes: Nodes) -> Findings:
    if isinstance(old, Subschema) and isinstance(new, Subschema):
        yield Compare(old, new, (keyword,))
    elif old is not new:
        change = "ADDED" if old is False else "REMOVED" if new is False else "EXTENDED" if new is True else "NARROWED"
        yield Found(f"{in_capitals(keyword)}_{change}", (keyword,), describe(old, nodes), describe(new, nodes))


def _fits(pattern: str, name: str) -> bool:
    expression = _compiled(_in_unicode(pattern))
    # RE2 runs in linear time for any pattern, but does not support lookaround. Such patterns mostly exclude a few names, so they count as
    # matching.
    return expression is None or expression.search(_in_unicode(name)) is not None


def _in_unicode(text: str) -> str:
    """Replaces lone surrogates, which JSON allows and RE2 does not."""
    return text.encode("utf-8", "replace").decode()


@lru_cache(PATTERNS_KEPT_MAX)
def _compiled(pattern: str) -> re2._Regexp | None:
    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(translate(pattern, for_re2=True), options)
    except re.error, re2.error, UnicodeEncodeError:
        return None
