"""Starts a SQL server, and runs each client's statements and transactions."""
