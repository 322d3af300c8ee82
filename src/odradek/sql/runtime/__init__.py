"""What a SQL server keeps and runs, whether or not a client is connected.

`ddl` turns a definition into a command, and `server` replays the command topic into the catalog. `running` runs the persistent queries and
views of that catalog. For `CREATE SOURCE`, `databases` manages the connector, `followed` keeps the tables at one commit, and `circuits`
advances their views together. `sinks` manages the connectors of `CREATE SINK`.
"""
