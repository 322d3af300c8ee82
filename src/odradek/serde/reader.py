"""The reader of keys and values that have a schema id, as a prefix or in a header.

A tool passes a function that builds its decoder from a codec. The reader calls that function once per schema, after it has resolved the
writer's schema to the reader's. Headers are a required argument, so that no tool can miss the ids in them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, Generic, Protocol, TypeVar, final
from uuid import UUID

from odradek.base.dependency_errors import WouldWait
from odradek.base.errors import OdradekError, ProtocolViolation
from odradek.config.client.load import Given
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import SerdeError
from odradek.serde.formats.codec import Codec, Decoding, MessageChoice, Serde, UnknownMessage, open_codec
from odradek.serde.formats.resolved import ResolvedCodec
from odradek.serde.frame import Frame, read_frame
from odradek.serde.registered_schema import Schema
from odradek.serde.registry_client import RegistryClient
from odradek.serde.resolution import Resolver
from odradek.serde.schema_choice import SchemaChoice
from odradek.serde.substitutes import report_substitutes

T = TypeVar("T")
SCHEMAS_MAX: Final = 1_000
# Errors that already have a message, or that are not caused by the record.
_PASSED_ON: Final = (OdradekError, ImportError, MemoryError, OSError, WouldWait)


class SchemaSource(Protocol):
    def schema(self, schema_id: int | UUID) -> Schema | None: ...

    def referenced(self, schema: Schema) -> Mapping[str, Schema]: ...


@final
class RecordReader(Generic[T]):
    """Reads either keys or values. It is thread-safe, and blocks on the registry for each new schema."""

    def __init__(
        self,
        registry: RegistryClient | SchemaSource,
        decoder_of: Callable[[Decoding], Callable[[bytes], T]],
        *,
        is_key: bool,
        settings: Given | None = None,
        only: SchemaType | None = None,
        resolve: Callable[[Codec], Decoding] = lambda codec: codec,
    ) -> None:
        """With a `RegistryClient`, the serde `settings` and the rules of data contracts apply. `only` rejects the other formats.

        A tool with columns passes `Evolution.resolved` as `resolve`.
        """
        self._resolve = resolve
        self._resolving: BoundedCache[tuple[Codec, Schema], Callable[[bytes], T]] = BoundedCache(SCHEMAS_MAX)
        self._registry, self._decoder_of, self._is_key, self._settings, self._only = registry, decoder_of, is_key, settings, only
        self._source = SchemaChoice(registry, settings, subject=None, rules=None) if isinstance(registry, RegistryClient) else registry
        self._frame = self._source.frame if isinstance(self._source, SchemaChoice) else read_frame
        self._writers: BoundedCache[tuple[str, int | UUID], tuple[Schema, bool]] = BoundedCache(SCHEMAS_MAX)
        self._decoders: BoundedCache[tuple[Schema, MessageChoice], tuple[Codec, Callable[[bytes], T]]] = BoundedCache(SCHEMAS_MAX)
        self._serdes: BoundedCache[SchemaType, Serde] = BoundedCache(len(SchemaType))
        # The topic, prefix and decoder of the last record without headers. Most records have the schema of the previous one.
        self._last: tuple[str, bytes, Callable[[bytes], T]] | None = None

    def schema_of(self, topic: str, frame: Frame) -> Schema:
        """Return the writer's schema. Raises SerdeError."""
        return self._writer(topic, frame)[0]

    def read(self, topic: str, data: bytes, headers: Sequence[Header]) -> T:
        """Decode a key or value.

        Raises:
            SerdeError: the data has no schema id, or is corrupt.
            RegistryError: the registry does not know the schema, or cannot be reached.
            ImportError: the format's library is not installed.
        """
        try:
            if not headers and (last := self._last) is not None and last[0] == topic and data.startswith(last[1]):
                return last[2](data[len(last[1]) :])
            if headers:
                report_substitutes(topic, headers)
            frame = self._frame(data, headers, is_key=self._is_key, has_indexes=self._only is SchemaType.PROTOBUF)
            schema, is_direct = self._writer(topic, frame)
            if self._only is None and schema.schema_type is SchemaType.PROTOBUF:
                frame = self._frame(data, headers, is_key=self._is_key, has_indexes=True)
            codec, decode = self._decoder(schema, frame.indexes)
            if not is_direct:
                return self._resolved(topic, data, headers, frame, codec)
            if not headers:
                self._last = topic, data[: len(data) - len(frame.payload)], decode
            return decode(frame.payload)
        except Exception as error:
            if isinstance(error, _PASSED_ON) and not isinstance(error, ProtocolViolation):
                raise
            # The libraries raise many undocumented kinds of error for corrupt data.
            schema_id = self._frame(data, headers, is_key=self._is_key).schema_id
            raise SerdeError(f"{topic}: a record with schema {schema_id} cannot be decoded: {_reason_for(error)}") from error

    def _writer(self, topic: str, frame: Frame) -> tuple[Schema, bool]:
        """Return the writer's schema, and whether its payloads are decoded without rules and without a reader's schema."""

        def load() -> tuple[Schema, bool]:
            if isinstance(source := self._source, SchemaChoice):
                written = source.written_with(frame, topic, is_key=self._is_key)
                schema, is_direct = written.schema, not written.rule_set and not source.is_given_by_registry
            elif (found := source.schema(frame.schema_id)) is not None:
                schema, is_direct = found, True
            else:
                raise SerdeError(f"the registry has no schema with id {frame.schema_id}")
            if self._only not in (None, schema.schema_type):
                raise SerdeError(f"the type of schema {frame.schema_id} is {schema.schema_type}, not {self._only}")
            return schema, is_direct

        return self._writers.get((topic, frame.schema_id), load)

    def _decoder(self, schema: Schema, message: MessageChoice) -> tuple[Codec, Callable[[bytes], T]]:
        def load() -> tuple[Codec, Callable[[bytes], T]]:
            codec = open_codec(schema, self._registry.referenced(schema), message)
            return codec, self._decoder_of(self._resolve(codec))

        return self._decoders.get((schema, message), load)

    def _resolved(self, topic: str, data: bytes, headers: Sequence[Header], frame: Frame, codec: Codec) -> T:
        """Read with the schema that the settings select. If there are rules, the format's serde applies them first."""
        choice, schema = self._source, codec.schema
        assert isinstance(choice, SchemaChoice)
        written = choice.written_with(frame, topic, is_key=self._is_key)
        wanted = choice.for_reading(topic, written, codec.name, is_key=self._is_key)
        is_migrated = wanted is not None and bool(wanted.migrations)
        if wanted is not None and (is_migrated or schema.schema_type is not SchemaType.JSON):
            schema = wanted.schema.schema
        if not (is_migrated or written.rule_set or (wanted and wanted.schema.rule_set)):
            return self._resolving.get((codec, schema), lambda: self._resolving_decoder(codec, schema))(frame.payload)
        serde = self._serdes.get(codec.schema.schema_type, lambda: codec.serde(choice.registry, self._settings))
        value = serde.deserialize(topic, data, is_key=self._is_key, headers=headers)
        try:
            target, decode = self._decoder(schema, codec.message_of(value) or frame.indexes)
        except UnknownMessage:
            target, decode = self._decoder(codec.schema, frame.indexes)
        return decode(target.payload_of(value))

    def _resolving_decoder(self, writer: Codec, schema: Schema) -> Callable[[bytes], T]:
        if schema != writer.schema and schema.schema_type is writer.schema.schema_type:
            with suppress(UnknownMessage):
                reader = open_codec(schema, self._registry.referenced(schema), writer.name)
                return self._decoder_of(ResolvedCodec(writer, reader, reader.type, Resolver()))
        return self._decoder_of(self._resolve(writer))


def _reason_for(error: Exception) -> str:
    if isinstance(error, RecursionError):
        return "the record is nested too deeply"
    # fastavro's text for an EOFError has the address of its buffer.
    return "it ends too soon" if isinstance(error, EOFError) or not str(error) else str(error)
