"""The behavior of a source database's types and collations when a query runs."""
