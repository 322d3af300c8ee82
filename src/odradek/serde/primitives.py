"""A released import path of `odradek.values.primitives`."""

from odradek.values.primitives import BINARY_PRIMITIVES, NUMBERS, PRIMITIVES, Primitive, primitives, shown_primitive

__all__ = ["BINARY_PRIMITIVES", "NUMBERS", "PRIMITIVES", "Primitive", "primitives", "shown_primitive"]
