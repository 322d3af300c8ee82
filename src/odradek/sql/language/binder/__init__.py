"""The binder checks a SELECT, and turns it into the typed relational tree of `tree`.

It resolves names, types, overloads, NULL rules and the dialect, and reports every invalid query. The executors reject only what they
cannot run. Its entry point is in `queries`.
"""
