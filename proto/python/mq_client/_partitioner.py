"""The hash by which brokers and Kafka's clients choose the partition of a key."""

import struct

_SEED = 0x9747B28C
_FACTOR = 0x5BD1E995
_MASK = 0xFFFFFFFF


def partition_of(key: bytes, partition_count: int) -> int:
    """Kafka's murmur2."""
    word_count, rest = divmod(len(key), 4)
    state = _SEED ^ len(key)
    for word in struct.unpack_from(f"<{word_count}I", key):
        mixed = word * _FACTOR & _MASK
        state = (state * _FACTOR ^ (mixed ^ mixed >> 24) * _FACTOR) & _MASK
    if rest:
        state = (state ^ int.from_bytes(key[-rest:], "little")) * _FACTOR & _MASK

    state = (state ^ state >> 13) * _FACTOR & _MASK
    return ((state ^ state >> 15) & 0x7FFFFFFF) % partition_count
