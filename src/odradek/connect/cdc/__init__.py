"""Change data capture (CDC): the source connectors that publish a database's changes in Debezium's format.

`postgres` reads the WAL, and `mysql` reads the binlog. `common` has what both share, such as the settings and the events' envelope.
`repair` runs between polls. It reads the existing rows, and keeps each topic equal to its table through changes that no log contains.
"""
