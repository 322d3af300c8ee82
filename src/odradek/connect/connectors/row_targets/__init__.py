"""The targets of `CREATE SINK` that are not relational databases. Each one writes through the client of its connector."""
