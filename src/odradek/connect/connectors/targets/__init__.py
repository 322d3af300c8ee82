"""The targets of `CREATE SINK`: PostgreSQL, MySQL, ClickHouse, search indexes, Redis, Iceberg and webhooks.

Each implements `plugin.row_target`, and writes through the client of its connector, whose `row_target` method returns it. `copying` decides
which rows to write, so a target only maps them to its system's types and statements. `sql_target` has what the relational targets share.
"""
