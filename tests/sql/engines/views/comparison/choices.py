"""Random decisions that can be simplified one at a time, without changing the others."""

import hashlib
from bisect import bisect
from itertools import accumulate


class Choices:
    """A decision is named by its path among nested decisions. Those in `simplified` take their first option, which is the simplest."""

    def __init__(self, seed, simplified=frozenset()):
        self._seed, self._simplified, self._path = seed, simplified, [0]
        # The decisions that took another option than the first.
        self.made = []

    def pick(self, *options, weights=()):
        """Return one option, or its result if it is callable. Options without a weight have the weight 1."""
        self._path[-1] += 1
        path, bounds = tuple(self._path), list(accumulate([*weights, *[1] * (len(options) - len(weights))]))
        fraction = int.from_bytes(hashlib.blake2b(repr((self._seed, path)).encode(), digest_size=4).digest()) / 2**32
        if index := 0 if path in self._simplified else bisect(bounds, fraction * bounds[-1]):
            self.made.append(path)
        self._path.append(0)
        result = options[index]() if callable(options[index]) else options[index]
        self._path.pop()
        return result

    def maybe(self, chance, option):
        return self.pick("", option, weights=(1 - chance, chance))
