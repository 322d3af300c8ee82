"""The engines that compute results. Each gets a checked query and its inputs, and knows nothing about the server around it.

A query that ends runs in `adhoc`, which uses DuckDB (`duck`). A streaming query in ksqlDB's dialect becomes a Streams topology in
`streaming`. `views` plans a materialized view, and runs it as a topology if it reads topics. If it reads a followed database, `maintenance`
computes its changes. `columnar` keeps views and followed tables as Arrow columns, which queries read instead of the topics.
"""
