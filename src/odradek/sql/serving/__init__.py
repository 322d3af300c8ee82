"""How clients reach a SQL server and read its results.

`rest` serves ksqlDB's HTTP API, and `postgres` serves PostgreSQL's protocol. Both pass a client's statements to `sessions`, which also
starts the server. `reads` chooses how to answer a SELECT, and `subscriptions` sends a snapshot and then its changes. `folders` compares SQL
files with the catalog for `odradek apply`.
"""
