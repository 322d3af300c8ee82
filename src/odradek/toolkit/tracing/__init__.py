"""The client side of `odradek trace` and of the console's trace pages. This package is not a public API."""
