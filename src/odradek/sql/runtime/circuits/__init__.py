"""One circuit for each database source advances all of its materialized views together. See docs/internals/circuits.md."""
