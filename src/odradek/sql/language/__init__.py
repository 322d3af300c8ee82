"""What a statement means, without running it.

`syntax` parses the text, and `catalog` has the names that it can use. `expressions` checks types, with the `types`, `functions` and
`collations`. A streaming query in ksqlDB's dialect then passes `analysis`, and any other SELECT becomes the typed tree of `binder`.
`database_types` has the binder's rules for a followed database. `codegen` turns an expression into Python, and `formats` and `rows` convert
between records and rows.
"""
