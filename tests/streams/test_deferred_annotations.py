"""An application's annotations may name types that it imports only for the type checker. This file must not turn them into strings."""

import dataclasses
from typing import TYPE_CHECKING

from odradek.client.processing.core.options import check_handler
from odradek.client.signatures import signature_of
from odradek.streams.processors.functions import with_all_arguments
from odradek.streams.serdes.inference import result_type
from odradek.streams.serdes.model_fields import field_paths

if TYPE_CHECKING:
    from decimal import Decimal


def in_cents(price: Decimal) -> int:
    return int(price * 100)


def unchanged(price: Decimal) -> Decimal:
    return price


@dataclasses.dataclass
class Order:
    price: Decimal


def test_client_accepts_the_function():
    check_handler(in_cents)
    assert list(signature_of(in_cents).parameters) == ["price"]


def test_streams_calls_the_function():
    assert with_all_arguments(in_cents)("key", 2, None) == 200


def test_return_type_is_inferred_if_it_is_defined():
    assert (result_type(in_cents), result_type(unchanged)) == (int, None)


def test_fields_of_a_model_are_listed():
    assert field_paths(Order) == ["price"]
