import pytest

from tests.access.cluster import BROKERS, secured_cluster


@pytest.fixture(scope="module", params=BROKERS)
def cluster(request, tmp_path_factory):
    """Runs a test on Odradek and on Apache Kafka."""
    with secured_cluster(tmp_path_factory.mktemp(request.param), request.param) as started:
        yield started
