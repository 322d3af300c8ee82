"""The type model that every tool shares: types, their mapping to schemas, JSON inference, comparison and text. This package is pure."""
