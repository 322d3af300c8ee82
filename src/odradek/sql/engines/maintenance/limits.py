"""The sizes at which a maintainer changes its method. None of them affects a result."""

from __future__ import annotations

from dataclasses import dataclass

from odradek.sql.engines.adhoc.run import MEMORY_BYTES_DEFAULT, SPILL_BYTES_DEFAULT


@dataclass(frozen=True, kw_only=True)
class Limits:
    # A step stores all its groups if looking one up reads more rows than this on average.
    group_rows_max: int = 64
    # Otherwise it stores each group that has more rows than this.
    hot_rows_min: int = 256
    # A change may handle this many rows more than a recomputation would cost.
    change_rows_min: int = 40_000
    # The inputs' changes are applied in parts of about this size.
    part_rows: int = 8_192
    part_bytes: int = 8 << 20
    # One part may handle this many rows in all nodes together, which bounds its memory.
    change_rows_max: int = 200_000
    # DuckDB computes a part of a view only if its tables have this many rows.
    duckdb_rows_min: int = 2_000
    # Facts are aggregated before their join with a dimension if that merges this many rows into one.
    facts_per_group_min: int = 64
    # A step without a partition key that keeps the first rows stores at least this many further rows.
    spare_top_rows: int = 1_000
    # The most rows that a scan in Python handles together.
    batch_rows: int = 4_096
    # Beyond these sizes, the state of a view and each intermediate result move to temporary files.
    state_memory_bytes: int = 16 << 20
    spool_memory_bytes: int = 16 << 20
    duckdb_memory_bytes: int = MEMORY_BYTES_DEFAULT
    duckdb_spill_bytes: int = SPILL_BYTES_DEFAULT
