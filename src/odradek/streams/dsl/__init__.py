"""The DSL: streams, tables and their operators, which build a topology."""
