"""The user functions of generated topologies. Differential.java has the same ones.

Results depend on a checksum of the arguments, so that every function sometimes returns null, and values record their whole history.
"""

import zlib


def text(value):
    if value is None:
        return "null"
    if isinstance(value, str | int):
        return str(value)
    return f"{value.key}@{value.start}/{value.end}"


def mix(salt, key, value):
    return zlib.crc32(f"{salt}{text(key)}{text(value)}".encode()) % 9973


def shorten(value):
    return value if len(value) <= 48 else f"#{mix(0, '', value)}{value[-24:]}"


def accepts(salt, key, value):
    return mix(salt, key, value) % 4 != 0


def new_key(salt, key, value):
    mixed = mix(salt, key, value)
    return None if mixed % 10 == 0 else f"k{mixed % 3}"


def new_value(salt, key, value):
    return None if mix(salt + 1, key, value) % 10 == 0 else shorten(text(value) + "'")


def pieces(salt, key, value):
    return [shorten(text(value) + "a"), shorten(text(value) + "b")][: mix(salt, key, value) % 3]


def add(total, sign, value):
    return shorten(text(total) + sign + text(value))


def join(left, right):
    return shorten(f"({text(left)},{text(right)})")


def join_with_key(key, left, right):
    return shorten(text(key) + join(left, right))
