"""The values, operators and functions of the standard dialect.

Each gives the result of PostgreSQL 15, or raises ValueError or ArithmeticError. `tests/sql/standard` compares them with a real server.
"""
