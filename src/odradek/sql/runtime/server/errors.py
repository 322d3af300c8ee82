"""The kinds of failure that the HTTP API reports with their own status."""

from __future__ import annotations

from odradek.sql.errors import LimitExceeded, SqlError


class Forbidden(SqlError):
    """The user may not run this statement."""


class Unauthenticated(SqlError):
    """The credentials of an open connection or query were revoked."""


class KafkaDenied(SqlError):
    """The cluster's ACLs deny the engine an operation."""


class Unavailable(SqlError):
    """The cluster, another server or a partition is not available now. A retry may succeed."""


class Interrupted(SqlError):
    """A PostgreSQL client has cancelled the statement, or its `statement_timeout` has passed."""


class NotRepeatable(SqlError):
    """Another session has changed what a transaction has read or defined."""


class AssertionFailed(SqlError):
    """An ASSERT statement did not become true in time."""


class TooManyPushQueries(LimitExceeded):
    """`ksql.max.push.queries` is reached."""


class TooManyQueries(LimitExceeded):
    """A limit on pull or ad hoc queries is reached."""


class ConnectFailed(SqlError):
    """The Connect worker rejected a request with this HTTP status."""

    def __init__(self, message: str, status: int, resource: str = "") -> None:
        super().__init__(message)
        self.status = status
        # The name of the topic or the group for which an ACL is missing.
        self.resource = resource
