"""Type checking: turns the syntax tree of an expression into a typed tree in which every conversion is explicit."""
