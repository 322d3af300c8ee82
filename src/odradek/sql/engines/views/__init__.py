"""Materialized views: `planning` plans a SELECT, and `topology` keeps its result up to date. See docs/internals/views.md."""
