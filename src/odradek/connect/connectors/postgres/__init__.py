"""What the CDC source and the JDBC connectors know about PostgreSQL: its types and their text formats."""
