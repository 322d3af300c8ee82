"""SQL types, columns and schemas."""
