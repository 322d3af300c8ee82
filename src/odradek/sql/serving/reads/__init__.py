"""Answers a client's SELECT or PRINT."""
