/** The checksum of LZ4's frames: xxHash32 with seed 0. */
export function xxHash32(bytes: Buffer): number {
  const prime1 = 0x9e3779b1
  const prime2 = 0x85ebca77
  const prime3 = 0xc2b2ae3d
  const prime4 = 0x27d4eb2f
  const prime5 = 0x165667b1
  let hash = prime5
  let at = 0
  if (bytes.length >= 16) {
    const round = (lane: number, from: number) =>
      Math.imul(rotateLeft(lane + Math.imul(bytes.readInt32LE(from), prime2), 13), prime1)
    let a = prime1 + prime2
    let b = prime2
    let c = 0
    let d = -prime1
    for (; at + 16 <= bytes.length; at += 16) {
      a = round(a, at)
      b = round(b, at + 4)
      c = round(c, at + 8)
      d = round(d, at + 12)
    }
    hash = rotateLeft(a, 1) + rotateLeft(b, 7) + rotateLeft(c, 12) + rotateLeft(d, 18)
  }
  hash = (hash + bytes.length) | 0
  for (; at + 4 <= bytes.length; at += 4) {
    hash = Math.imul(rotateLeft(hash + Math.imul(bytes.readInt32LE(at), prime3), 17), prime4)
  }
  for (; at < bytes.length; at++) {
    hash = Math.imul(rotateLeft(hash + Math.imul(bytes[at] as number, prime5), 11), prime1)
  }
  hash = Math.imul(hash ^ (hash >>> 15), prime2)
  hash = Math.imul(hash ^ (hash >>> 13), prime3)
  return (hash ^ (hash >>> 16)) >>> 0
}

const rotateLeft = (value: number, by: number) => (value << by) | (value >>> (32 - by))
