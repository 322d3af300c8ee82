"""What a SQL server tells the sinks of a materialized view about its rows. `services.upstream.view_descriptions` carries it."""

from __future__ import annotations

import msgspec


class ViewColumn(msgspec.Struct, frozen=True, omit_defaults=True):
    """`name` is what a PostgreSQL client sees, and `field` the name in the records. `type` is a SQL type, as in `DECIMAL(10, 2)`."""

    name: str
    field: str
    type: str
    # The key has these columns, and the value has all that are not hidden.
    is_key: bool = False
    # Set for the string that tells the rows of a view without a key apart.
    is_hidden: bool = False
    # The text of its `SourceType`, if its values compare or print unlike those of `type`.
    source_type: str = ""
    # Its name in the key, if that differs from `field`.
    key_field: str = ""


class ViewDescription(msgspec.Struct, frozen=True, omit_defaults=True):
    """`columns` are in the order of the query. The description of a topic that the view has left names its new `topic`."""

    topic: str
    # JSON, AVRO or JSON_SR.
    key_format: str
    value_format: str
    columns: tuple[ViewColumn, ...]
    # Whether a JSON record has the values of JSON and JSONB columns as strings.
    quotes_documents: bool = False
