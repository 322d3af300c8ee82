"""PostgreSQL's SQL over topics, and streaming SQL in ksqlDB's dialect. docs/sql.md is the manual."""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from odradek.sql.client.batches import Batch, Update
    from odradek.sql.client.connection import Connection, connect
    from odradek.sql.client.result import Result
    from odradek.sql.client.subscription import Subscription, subscribe
    from odradek.sql.errors import SqlError
    from odradek.sql.language.functions.user_functions import aggregate_function, scalar_function, table_function
    from odradek.sql.results import Tombstone
else:
    __getattr__ = lazy_exports(
        __name__,
        {
            "Batch": "odradek.sql.client.batches",
            "Connection": "odradek.sql.client.connection",
            "Result": "odradek.sql.client.result",
            "SqlError": "odradek.sql.errors",
            "Subscription": "odradek.sql.client.subscription",
            "Tombstone": "odradek.sql.results",
            "Update": "odradek.sql.client.batches",
            "connect": "odradek.sql.client.connection",
            "aggregate_function": "odradek.sql.language.functions.user_functions",
            "scalar_function": "odradek.sql.language.functions.user_functions",
            "subscribe": "odradek.sql.client.subscription",
            "table_function": "odradek.sql.language.functions.user_functions",
        },
        extra="sql-client",
    )

__all__ = [
    "Batch",
    "Connection",
    "Result",
    "SqlError",
    "Subscription",
    "Tombstone",
    "Update",
    "aggregate_function",
    "connect",
    "scalar_function",
    "subscribe",
    "table_function",
]
