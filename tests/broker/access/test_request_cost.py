"""Every API, with requests generated from its schema: cost is linear in size, nothing is retained, and the size is limited."""

import gc
import time
import tracemalloc
import typing
from functools import cache
from itertools import count

import pytest

from odradek.base.errors import Misuse, ProtocolViolation
from odradek.base.identifiers import Uuid
from odradek.broker.requests.named_things import NamesLimit
from odradek.config.broker.security_settings import STANDARD_AUTHORIZER
from odradek.protocol import api_keys, apis
from odradek.protocol.headers import RequestHeader, encode_request_header
from odradek.protocol.messages.fetch import FetchRequest, FetchTopic
from odradek.wire.refusals import UNENCODABLE
from tests.support.node_in_process import NodeInProcess

SMALL, LARGE = 400, 4_000
# Linear cost gives a factor of 10 at most, and quadratic cost up to 100.
FACTOR_MAX = 25
NOISE_S = 0.02
_numbers = count(1)


def value_of(kind, version, sizes):
    """Return a value that was not used before. `sizes` has the length of lists at each depth."""
    if kind in (str, int, Uuid):
        number = next(_numbers)
        return f"name-{number}" if kind is str else number % 100 if kind is int else Uuid(number.to_bytes(16, "big"))
    if typing.get_origin(kind) is list:
        return [value_of(typing.get_args(kind)[0], version, sizes[1:]) for _ in range(sizes[0] if sizes else 1)]
    if typing.get_args(kind):
        return value_of(typing.get_args(kind)[0], version, sizes)
    return kind(**{name: value_of(one, version, sizes) for name, one in fields_in(kind, version).items()})


@cache
def fields_in(structure, version):
    """Return the lists, names and ids that `structure` has in a version."""
    found = {}
    for name, kind in typing.get_type_hints(structure.__init__).items():
        bare = typing.get_args(kind)[0] if type(None) in typing.get_args(kind) else kind
        if typing.get_origin(bare) is list or bare in (str, Uuid):
            try:
                encoded = bytearray(), bytearray()
                structure().encode(encoded[0], version)
                structure(**{name: value_of(bare, version, ())}).encode(encoded[1], version)
            except (Misuse, *UNENCODABLE):
                continue
            if encoded[0] != encoded[1]:
                found[name] = bare
    return found


def frame_of(request, version):
    out = bytearray()
    encode_request_header(out, RequestHeader(request.API_KEY, version, 1, "test"))
    request.encode(out, version)
    return bytes(out)


def generated(key, version, sizes):
    request = value_of(apis.request_type(key), version, sizes)
    if key == api_keys.PRODUCE:
        request.acks = 1
    return frame_of(request, version)


@cache
def shapes():
    """Return each API with lists, in its oldest and newest version, and the depth of the list that grows."""
    return [
        (key, version, outer)
        for key, api in apis.API_BY_KEY.items()
        for version in sorted({api.version_min, api.version_max})
        for outer in ((), (1,))
        if len(generated(key, version, (*outer, 200))) > len(generated(key, version, (*outer, 1))) + 150
    ]


def exchange(node, frame):
    """Return the CPU time of this process, which includes the node, until the response or the disconnect."""
    client = node.client()
    started = time.process_time()
    client.send_raw(frame)
    client.is_closed_by_peer()
    spent = time.process_time() - started
    client.close()
    return spent


@pytest.fixture(scope="module")
def node():
    with NodeInProcess({"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:admin"}) as running:
        yield running


def keeps_growing(node, key, version, outer):
    """Distinguish growth from a step. In Fetch, the cost per name quadruples between 2,000 and 4,000 names and is then constant."""
    large, larger = (generated(key, version, (*outer, size)) for size in (LARGE, 4 * LARGE))
    large_s, larger_s = (min(exchange(node, frame) for _ in range(3)) for frame in (large, larger))
    return larger_s > 10 * large_s


def test_cpu_time_is_linear_for_a_user_without_permissions(node):
    nonlinear = []
    gc.disable()
    try:
        for key, version, outer in shapes():
            if apis.API_BY_KEY[key].is_on_broker and version == apis.API_BY_KEY[key].version_max:
                small, large = (generated(key, version, (*outer, size)) for size in (SMALL, LARGE))
                exchange(node, small)  # loads the handler
                limit = exchange(node, small) * FACTOR_MAX + NOISE_S
                if all(exchange(node, large) > limit for _ in range(3)) and keeps_growing(node, key, version, outer):
                    nonlinear.append((apis.API_BY_KEY[key].name, version, outer))
    finally:
        gc.enable()

    assert nonlinear == []


def test_memory_is_linear_and_not_retained_for_a_user_without_permissions(node):
    entries = apis.API_BY_KEY
    served = [
        (key, version)
        for key, version, outer in shapes()
        if entries[key].is_on_broker and version == entries[key].version_min and not outer
    ]
    for key, version in served:
        exchange(node, generated(key, version, (1,)))
    frames = [(key, version, generated(key, version, (SMALL,))) for key, version in served]
    greedy = []
    tracemalloc.start()
    try:
        for key, version, frame in frames:
            tracemalloc.reset_peak()
            before = tracemalloc.get_traced_memory()[0]
            exchange(node, frame)
            if tracemalloc.get_traced_memory()[1] - before > SMALL * 4_096:
                greedy.append((apis.API_BY_KEY[key].name, version))
        gc.collect()
        retained = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()

    assert greedy == []
    assert retained < 300_000


def check(frame, key, version, *, is_on_controller=False):
    NamesLimit(40, 1_000).check(frame, 0, len(frame), key, version, is_on_controller)


def test_every_api_is_limited():
    for key, version, outer in shapes():
        check(generated(key, version, (*outer, 2)), key, version)
        large = generated(key, version, (*outer, 41))
        with pytest.raises(ProtocolViolation, match=r"odradek\.request\.max\.names=40"):
            check(large, key, version)
        check(large, key, version, is_on_controller=True)


def test_lists_count_together_and_followers_keep_the_default_limit():
    with pytest.raises(ProtocolViolation, match="names=40"):
        check(generated(api_keys.PRODUCE, 9, (10, 10)), api_keys.PRODUCE, 9)
    check(frame_of(FetchRequest(replica_id=2, topics=[FetchTopic("orders")] * 100), 12), api_keys.FETCH, 12)


def test_node_disconnects_a_client_that_exceeds_the_limit():
    with NodeInProcess({"odradek.request.max.names": "40"}) as limited:
        for key, version in ((api_keys.PRODUCE, 3), (api_keys.FETCH, 4), (api_keys.FIND_COORDINATOR, 4)):
            client = limited.client()
            client.send_raw(generated(key, version, (41,)))
            assert client.is_closed_by_peer()
            client.close()
