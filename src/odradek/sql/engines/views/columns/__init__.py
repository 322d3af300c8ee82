"""Moves a backlog through a reader task in Arrow columns. It needs NumPy and pyarrow, so only `reader` imports it, on demand."""
