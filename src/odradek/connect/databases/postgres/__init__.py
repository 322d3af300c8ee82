"""PostgreSQL's types and their text formats, shared by the CDC source and the JDBC connectors."""
