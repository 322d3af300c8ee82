"""Frames come out of a stream as they went in, however it is cut."""

from __future__ import annotations

import asyncio
import random
import socket
import sys
from collections.abc import Mapping
from typing import cast

import pytest

from odradek.base.errors import ProtocolViolation
from odradek.client.connection.frame_receiver import AWAITED_BYTES_MAX, FRAME_BYTES_MAX, SMALL_BYTES, Frame, FrameReceiver


class StreamBelow:
    """What `FrameReceiver` needs of a stream: the place of a protocol, and the protocol that was there."""

    def __init__(self, known: Mapping[str, object]) -> None:
        self.transport = self
        self.protocol: object = asyncio.Protocol()
        self.get_extra_info = known.get

    def get_protocol(self) -> object:
        return self.protocol

    def set_protocol(self, protocol: object) -> None:
        self.protocol = protocol


class Receiving:
    def __init__(self, known: Mapping[str, object] | None = None) -> None:
        self.frames: list[Frame] = []
        self.ends: list[BaseException | None] = []
        self.receiver = FrameReceiver(cast("asyncio.StreamWriter", StreamBelow(known or {})), self.frames.append, self.ends.append)

    def feed(self, data: bytes, rng: random.Random) -> None:
        while data:
            buffer = self.receiver.get_buffer(-1)
            count = min(len(buffer), len(data), rng.choice((1, 3, 100, SMALL_BYTES, 1 << 20)))
            buffer[:count] = data[:count]
            data = data[count:]
            self.receiver.buffer_updated(count)


@pytest.mark.parametrize("seed", range(5))
def test_frames_of_all_sizes_come_whole_and_keep_what_they_hold(seed: int) -> None:
    rng = random.Random(seed)
    sizes = [0, 1, SMALL_BYTES - 5, SMALL_BYTES - 4, SMALL_BYTES - 3, SMALL_BYTES, 200_000, 150_000]
    sent = [rng.randbytes(rng.choice(sizes)) for _ in range(30)]
    receiving = Receiving()

    receiving.feed(b"".join(len(frame).to_bytes(4, "big") + frame for frame in sent), rng)

    assert [bytes(frame) for frame in receiving.frames] == sent
    assert receiving.ends == []


def test_buffer_is_used_again_when_nobody_looks_at_it() -> None:
    receiving, rng, frame = Receiving(), random.Random(0), (100_000).to_bytes(4, "big") + bytes(100_000)
    buffers = []
    for _ in range(3):
        receiving.feed(frame, rng)
        large = receiving.frames.pop()
        assert isinstance(large, memoryview)
        buffers.append(id(large.obj))
        large.release()

    assert len(set(buffers)) == 1


def test_three_buffers_do_for_responses_of_which_two_wait_though_each_is_larger_than_the_last() -> None:
    receiving, rng = Receiving(), random.Random(0)
    waiting: list[memoryview] = []
    buffers: dict[int, object] = {}
    for size in range(100_000, 100_020):
        receiving.feed(size.to_bytes(4, "big") + bytes(size), rng)
        large = receiving.frames.pop()
        assert isinstance(large, memoryview)
        buffers[id(large.obj)] = large.obj
        waiting.append(large)
        if len(waiting) == 3:
            waiting.pop(0).release()

    assert len(buffers) == 3


@pytest.mark.parametrize("size", [-1, FRAME_BYTES_MAX + 1])
def test_size_that_no_frame_has_ends_the_stream(size: int) -> None:
    receiving = Receiving()

    receiving.feed(size.to_bytes(4, "big", signed=True), random.Random(0))

    (error,) = receiving.ends
    assert isinstance(error, ProtocolViolation)


class ListedOptions:
    """A socket that only notes for how many bytes its reader is to be woken."""

    def __init__(self) -> None:
        self.awaited: list[int] = []

    def setsockopt(self, level: int, option: int, value: int) -> None:
        assert (level, option) == (socket.SOL_SOCKET, socket.SO_RCVLOWAT)
        self.awaited.append(value)


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere the system makes no room for what is awaited")
def test_system_wakes_for_good_parts_of_a_large_frame_and_for_every_byte_behind_it() -> None:
    options = ListedOptions()
    receiving = Receiving({"socket": options})

    def feed(size: int) -> None:
        receiving.receiver.get_buffer(-1)
        receiving.receiver.buffer_updated(size)

    receiving.receiver.get_buffer(-1)[:4] = (2_500_000).to_bytes(4, "big")
    feed(50_004)
    feed(1_400_000)
    feed(1_000_000)
    # Less than what is worth waiting for is missing.
    feed(50_000)

    assert options.awaited == [AWAITED_BYTES_MAX, 1]
    assert [len(frame) for frame in receiving.frames] == [2_500_000]


def test_what_is_encrypted_is_taken_as_it_comes() -> None:
    options = ListedOptions()
    receiving = Receiving({"socket": options, "sslcontext": object()})

    receiving.feed((200_000).to_bytes(4, "big") + bytes(200_000), random.Random(0))

    assert (options.awaited, len(receiving.frames)) == ([], 1)
