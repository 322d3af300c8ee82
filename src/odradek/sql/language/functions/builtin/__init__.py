"""The built-in functions, one module per category. Each docstring is the description that DESCRIBE FUNCTION and the reference show."""
