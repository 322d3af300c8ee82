"""The variance of doubles keeps its digits when the values are large and close together."""

import random
import statistics

import psycopg
import pytest

from tests.sampling import random_seed

# 2**40 + 2**16 is halfway between two reals.
CENTERS = (1.7e9, 1e12, -1e12, 2.0**40, 2.0**40 + 2**16, 1.7e15, 1e-6)


def test_variance_of_large_close_values_has_seven_digits(ours):
    generator = random.Random(random_seed())
    widths = [abs(center) * 2.0**-bits for center in CENTERS for bits in range(20, 50, 3)]
    centers = [center for center in CENTERS for _ in range(20, 50, 3)]
    groups = [[center + generator.uniform(-width, width) for _ in range(50)] for center, width in zip(centers, widths, strict=True)]
    with psycopg.connect(ours, autocommit=True) as connection:
        connection.execute("CREATE TABLE readings (series int, x float8)")
        with connection.cursor().copy("COPY readings FROM STDIN") as copy:
            for series, values in enumerate(groups):
                for value in values:
                    copy.write_row((series, value))
        found = connection.execute("SELECT var_samp(x), stddev_pop(x) FROM readings GROUP BY series ORDER BY series").fetchall()

    assert [variance for variance, _ in found] == pytest.approx(list(map(statistics.variance, groups)), rel=1e-7, abs=0)
    assert [deviation for _, deviation in found] == pytest.approx(list(map(statistics.pstdev, groups)), rel=1e-7, abs=0)
