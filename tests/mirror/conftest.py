from tests.mirror.identical import clusters, link  # noqa: F401
