import pytest

from odradek.base.java.numbers import format_double


@pytest.mark.parametrize(
    "text", ["9.9999999E7", "1.0E7", "5.684341886080802E-14", "-1.7976931348623157E308", "4.9E-324", "9.0E-4", "0.001", "-0.0", "1234567.5"]
)
def test_doubles_are_formatted_as_in_java(text):
    assert format_double(float(text)) == text
