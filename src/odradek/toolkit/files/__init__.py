"""Reads records from users' files, for `odradek produce` and the console's import."""
