"""Views that show whole database transactions. docs/internals/views.md has the design."""
