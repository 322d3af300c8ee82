"""How far the slot of a PostgreSQL source may advance."""

from odradek.connect.cdc.postgres.stored_positions import STANDBY_DELAY_S, StoredPositions


def test_position_is_confirmed_immediately_without_a_standby():
    stored = StoredPositions()
    stored.add(100, now_s=0)

    assert stored.confirmable(0, has_standby=False) == 100


def test_position_is_confirmed_after_the_delay_or_when_the_standby_is_gone():
    stored = StoredPositions()
    stored.add(100, now_s=0)
    stored.add(200, now_s=10)

    assert [stored.confirmable(now_s, has_standby=True) for now_s in (10, STANDBY_DELAY_S, STANDBY_DELAY_S + 1)] == [0, 100, 100]
    assert stored.confirmable(STANDBY_DELAY_S + 1, has_standby=False) == 200
