"""Connections to relational databases, for the JDBC connectors, the CDC sources and the transformations that query a database.

`address` parses a URL, `connecting` opens it with its TLS mode and `deadlines`, and `database` reflects tables and classifies errors.
`postgres` has PostgreSQL's types and their text formats. Nothing here knows about topics or tasks.
"""
