"""The messages of PostgreSQL's protocol, and the text and binary formats of values."""
