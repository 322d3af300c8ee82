"""Trigonometry in degrees. As in PostgreSQL, results are scaled so that the well-known angles are exact: `sind(30)` is 0.5."""

from __future__ import annotations

import math

from odradek.sql.language.functions.standard.library import revise


def _acute_sine(angle: float) -> float:
    if angle <= 30:
        return math.sin(math.radians(angle)) / math.sin(math.radians(30)) / 2
    return _acute_cosine(90 - angle)


def _acute_cosine(angle: float) -> float:
    if angle <= 60:
        return 1 - (1 - math.cos(math.radians(angle))) / (1 - math.cos(math.radians(60))) / 2
    return _acute_sine(90 - angle)


def _sine_and_cosine(angle: float) -> tuple[float, float]:
    if math.isnan(angle):
        return angle, angle
    angle = math.fmod(angle, 360)
    sine_sign = cosine_sign = 1
    if angle < 0:
        angle, sine_sign = -angle, -1
    if angle > 180:
        angle, sine_sign = 360 - angle, -sine_sign
    if angle > 90:
        angle, cosine_sign = 180 - angle, -1
    return sine_sign * _acute_sine(angle), cosine_sign * _acute_cosine(angle)


def _ratio(dividend: float, divisor: float) -> float:
    if divisor == 0:
        return dividend * math.copysign(math.inf, divisor)
    # The addition removes the sign of a zero.
    return dividend / divisor + 0.0


def _acute_arcsine(value: float) -> float:
    if value <= 0.5:
        return math.asin(value) / math.asin(0.5) * 30
    return 90 - math.acos(value) / math.acos(0.5) * 60


def _arccosine(value: float) -> float:
    if value < 0:
        return 90 + _acute_arcsine(-value)
    if value <= 0.5:
        return 90 - _acute_arcsine(value)
    return math.acos(value) / math.acos(0.5) * 60


revise("sind", "float -> float", lambda angle: _sine_and_cosine(angle)[0])
revise("cosd", "float -> float", lambda angle: _sine_and_cosine(angle)[1])
revise("tand", "float -> float", lambda angle: _ratio(*_sine_and_cosine(angle)))
revise("cotd", "float -> float", lambda angle: _ratio(*reversed(_sine_and_cosine(angle))))
revise("asind", "float -> float", lambda value: math.copysign(_acute_arcsine(abs(value)), value))
revise("acosd", "float -> float", _arccosine)
revise("atand", "float -> float", lambda value: math.atan(value) / math.atan(1) * 45)
revise("atan2d", "float, float -> float", lambda y, x: math.atan2(y, x) / math.atan(1) * 45)
