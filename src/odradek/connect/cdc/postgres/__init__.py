"""Change data capture (CDC) from PostgreSQL, in Debezium's event format."""
