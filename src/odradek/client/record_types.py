"""The type variables that carry the types of keys and values from a client's arguments to its records."""

from typing import TYPE_CHECKING, Any, TypeVar

# Defaults need Python 3.13 at run time. Type checkers ship their own `typing_extensions`.
if TYPE_CHECKING:
    import typing_extensions

    # `ConsumerRecord` without parameters accepts every record.
    Key = typing_extensions.TypeVar("Key", covariant=True, default=Any)
    Value = typing_extensions.TypeVar("Value", covariant=True, default=Any)
    # A consumer without a deserializer returns bytes.
    KeyOrBytes = typing_extensions.TypeVar("KeyOrBytes", covariant=True, default=bytes | None)
    ValueOrBytes = typing_extensions.TypeVar("ValueOrBytes", covariant=True, default=bytes | None)
    # A producer without types accepts whatever its serializers do.
    SentKey = typing_extensions.TypeVar("SentKey", default=Any)
    SentValue = typing_extensions.TypeVar("SentValue", default=Any)
else:
    SentKey = TypeVar("SentKey")
    SentValue = TypeVar("SentValue")
    Key = TypeVar("Key", covariant=True)
    Value = TypeVar("Value", covariant=True)
    KeyOrBytes = TypeVar("KeyOrBytes", covariant=True)
    ValueOrBytes = TypeVar("ValueOrBytes", covariant=True)
