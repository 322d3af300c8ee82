"""The binder's rules for the types and collations of a source database. They give the source's result, or an error.

`operators` is the table of casts, operators and functions. `expressions` applies it to an expression whose names the binder has resolved,
and lowers that to calls of the `SOURCE_` functions, so no executor knows these types. Nothing here resolves a name.
"""
