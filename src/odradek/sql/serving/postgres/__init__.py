"""A PostgreSQL front end for the SQL engine, for psql, drivers and BI tools.

`server` accepts connections, and `connection` speaks version 3.0 of the wire protocol. `commands` recognizes PostgreSQL's own statements,
`catalog` answers queries about tables and columns, and everything else goes to the engine.
"""
