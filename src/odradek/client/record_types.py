"""The type variables that carry the types of keys and values from a client's arguments to its records."""

from typing import Any, TypeVar

# `ConsumerRecord` without parameters accepts every record.
Key = TypeVar("Key", covariant=True, default=Any)
Value = TypeVar("Value", covariant=True, default=Any)
# A consumer without a deserializer returns bytes.
KeyOrBytes = TypeVar("KeyOrBytes", covariant=True, default=bytes | None)
ValueOrBytes = TypeVar("ValueOrBytes", covariant=True, default=bytes | None)
# A producer without types accepts whatever its serializers do.
SentKey = TypeVar("SentKey", default=Any)
SentValue = TypeVar("SentValue", default=Any)
