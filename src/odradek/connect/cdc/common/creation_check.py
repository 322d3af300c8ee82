"""What a CDC source finds in its database before it is created."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from odradek.connect.data.database_table import Table
from odradek.connect.plugin.prerequisites import Obstacle


class CreationCheck(NamedTuple):
    """It is empty if the database cannot be queried, because the task retries."""

    tables: Sequence[Table] = ()
    # The privileges that the connector's user lacks.
    denials: Sequence[Obstacle] = ()
    # The selected columns that the records would lack. The source cannot be created with them if `requires_columns` is true.
    omissions: Sequence[Obstacle] = ()
    requires_columns: bool = False
