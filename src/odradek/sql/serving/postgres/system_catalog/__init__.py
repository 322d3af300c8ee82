"""`pg_catalog`, `information_schema` and PostgreSQL's system functions."""
