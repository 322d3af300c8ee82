"""Shares the fixtures of two linked clusters with the tests in this folder."""

from tests.mirror.identical import clusters, link  # noqa: F401
