"""Kafka's murmur2, by which brokers and Kafka's clients choose the partition of a key.

Hashing one key in Python costs about as much as the rest of sending its record. So all keys of one length are hashed at
once, each in 64 bits of one large integer. A product of two 32-bit words fits there, and never carries into the next key.
"""

import struct
from collections import defaultdict
from collections.abc import Iterable

_SEED = 0x9747B28C
_FACTOR = 0x5BD1E995


def partitions_of(keys: Iterable[bytes], partition_count: int) -> dict[bytes, int]:
    by_length = defaultdict(list)
    for key in keys:
        by_length[len(key)].append(key)
    return {key: value % partition_count for alike in by_length.values() for key, value in zip(alike, _hashes(alike))}


def _hashes(keys: list[bytes]) -> tuple[int, ...]:
    """The hashes without their sign bits, of keys that have the same length."""
    length = len(keys[0])
    joined = b"".join(keys)
    ones = int.from_bytes((1).to_bytes(8, "little") * len(keys), "little")
    mask = ones * 0xFFFFFFFF

    def words_at(start: int) -> int:
        spread = bytearray(8 * len(keys))
        for index in range(min(4, length - start)):
            spread[index::8] = joined[start + index :: length]
        return int.from_bytes(spread, "little")

    state = ones * (_SEED ^ length)
    for start in range(0, length - 3, 4):
        words = (words_at(start) * _FACTOR) & mask
        words ^= (words >> 24) & mask
        state = ((state * _FACTOR) ^ (words * _FACTOR)) & mask
    if length % 4:
        state = ((state ^ words_at(length - length % 4)) * _FACTOR) & mask

    state ^= (state >> 13) & mask
    state = (state * _FACTOR) & mask
    state = (state ^ (state >> 15)) & (ones * 0x7FFFFFFF)
    return struct.unpack(f"<{len(keys)}Q", state.to_bytes(8 * len(keys), "little"))
