"""The lexer, the parser, the syntax tree, and formatting a tree as text."""
