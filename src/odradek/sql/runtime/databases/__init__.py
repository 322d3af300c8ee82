"""Database sources: their statements, their catalogs, and whether their tables can be read."""
