"""What a source reports about itself in its catalog topic, with real databases."""

import pytest

from tests.connect.catalog.test_table_catalog import registry as registry
from tests.connect.catalog.test_table_catalog import shop as shop
from tests.connect.catalog.test_table_catalog import worker as worker
from tests.connect.connectors.test_cdc_recovery import both
from tests.connect.connectors.test_cdc_recovery import server as server
from tests.connect.connectors.test_cdc_recovery import servers as servers

pytestmark = [pytest.mark.timeout(240)]


@both
def test_the_identity_has_the_time_zone_of_the_database(shop):
    if shop.is_postgres:
        expected = "America/New_York"
        shop.sql(f"ALTER DATABASE {shop.name} SET timezone = '{expected}'")
    else:
        ((expected,),) = shop.sql("SELECT IF(@@time_zone = 'SYSTEM', @@system_time_zone, @@time_zone)")
    shop.start()
    assert shop.catalog().source.time_zone == expected
