"""SQL functions: the built-in ones, user functions, and the value conversions that they share."""
