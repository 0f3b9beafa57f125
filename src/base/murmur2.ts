/**
 * The 32-bit MurmurHash2 that Kafka's Java client uses to map keys to partitions. All code that picks a partition by
 * key must use it, or records with the same key end up in different partitions.
 */
const seed = 0x9747b28c
const multiplier = 0x5bd1e995

/** Returns the hash as a signed 32-bit integer. */
export function murmur2(bytes: Uint8Array): number {
  const { length } = bytes
  let hash = seed ^ length
  let at = 0
  for (; at + 4 <= length; at += 4) {
    const word = byteAt(bytes, at) | (byteAt(bytes, at + 1) << 8) | (byteAt(bytes, at + 2) << 16)
    const mixed = Math.imul(word | (byteAt(bytes, at + 3) << 24), multiplier)
    hash = Math.imul(hash, multiplier) ^ Math.imul(mixed ^ (mixed >>> 24), multiplier)
  }
  if (at < length) {
    for (let i = length - 1; i >= at; i--) hash ^= byteAt(bytes, i) << (8 * (i - at))
    hash = Math.imul(hash, multiplier)
  }
  hash = Math.imul(hash ^ (hash >>> 13), multiplier)
  return hash ^ (hash >>> 15)
}

/** Returns the partition that Kafka's default partitioner chooses for `key` among `count` partitions. */
export function partitionOfKey(key: Uint8Array, count: number): number {
  return (murmur2(key) & 0x7fff_ffff) % count
}

function byteAt(bytes: Uint8Array, at: number): number {
  return bytes[at] as number
}
