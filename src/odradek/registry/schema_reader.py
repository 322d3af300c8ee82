"""Parses and compares schemas outside the event loop, and caches the parsed schemas."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, Protocol, final

from odradek.base.cache_eviction import make_room
from odradek.registry.core.refusal import Code, Refusal, invalid_schema
from odradek.registry.core.schema_version import Content
from odradek.schema.compatibility import CompatibilityLevel, EarlierSchema, incompatibilities
from odradek.schema.formats import lookup_key
from odradek.schema.parsed_schema import Difference, InvalidSchema, ParsedSchema, SchemaType
from odradek.web.timed_work import TimedWork, WorkTookTooLong

REMEMBERED_MAX: Final = 1_000
# Far larger than any hand-written schema. A larger text is probably data.
TEXT_LENGTH_MAX: Final = 5 * 1024 * 1024


class Parse(Protocol):
    """`odradek.schema.formats.parse`."""

    def __call__(self, schema_type: SchemaType, text: str, references: Mapping[str, str], *, is_new: bool = True) -> ParsedSchema: ...


@final
class SchemaReader:
    """All results depend only on schema texts, so cache entries never become stale."""

    def __init__(self, parse: Parse, work: TimedWork) -> None:
        self._parse = parse
        self._work = work
        self._known: dict[tuple[str, str, tuple[tuple[str, str], ...], bool], ParsedSchema] = {}
        # By object id. An entry holds its schema, so that the id is not reused.
        self._lookup_keys: dict[int, tuple[ParsedSchema, str]] = {}

    async def read(self, content: Content, texts: Mapping[str, str], *, is_new: bool) -> ParsedSchema:
        """Parse a schema with its references.

        Raises:
            Refusal: the schema is invalid, or parsing takes too long.
        """
        if content.schema_type not in SchemaType.__members__:
            raise invalid_schema(f"unknown schema type {content.schema_type}; choose from {', '.join(SchemaType)}")
        if len(content.schema) > TEXT_LENGTH_MAX:
            raise Refusal(Code.SCHEMA_TOO_LARGE, f"the schema has {len(content.schema)} characters; the limit is {TEXT_LENGTH_MAX}")
        key = (content.schema_type, content.schema, tuple(texts.items()), is_new)
        known = self._known.get(key)
        if known is None:
            parse = partial(self._parse, SchemaType(content.schema_type), content.schema, texts, is_new=is_new)
            try:
                known = await self._work.run(parse)
            except InvalidSchema as error:
                raise invalid_schema(str(error)) from error
            except RecursionError as error:
                raise invalid_schema("it is nested too deeply") from error
            except WorkTookTooLong as error:
                raise invalid_schema(f"parsing it took longer than {self._work.timeout_s:g} s") from error
            make_room(self._known, REMEMBERED_MAX)
            self._known[key] = known
        return known

    async def lookup_key(self, schema: ParsedSchema) -> str:
        """See `odradek.schema.formats.lookup_key`. Raises Refusal if computing the key takes too long."""
        known = self._lookup_keys.get(id(schema))
        if known is None:
            try:
                known = schema, await self._work.run(partial(lookup_key, schema))
            except WorkTookTooLong as error:
                raise invalid_schema(f"looking it up took longer than {self._work.timeout_s:g} s") from error
            make_room(self._lookup_keys, REMEMBERED_MAX)
            self._lookup_keys[id(schema)] = known
        return known[1]

    async def differences(self, new: ParsedSchema, old: ParsedSchema, level: CompatibilityLevel) -> Sequence[Difference]:
        """Return the reasons why `new` is incompatible with `old` at a compatibility level.

        Raises:
            Refusal: the comparison takes too long.
        """

        def compare() -> Sequence[Difference]:
            found = next(incompatibilities(new, [EarlierSchema(version=1, schema=old)], level), None)
            return () if found is None else found.differences

        try:
            return await self._work.run(compare)
        except RecursionError as error:
            raise invalid_schema("it is nested too deeply to be compared") from error
        except WorkTookTooLong as error:
            raise invalid_schema(f"comparing it with an older version took longer than {self._work.timeout_s:g} s") from error
