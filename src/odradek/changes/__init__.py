"""Reads Debezium's change events for every copy of a table: SQL, keyed Iceberg tables and the JDBC sink. Start at `reader`."""
