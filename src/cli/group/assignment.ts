/** Decodes a group member's partition assignment. It is encoded in the consumer protocol and is opaque to brokers. */

/** Null if the assignment is not in the consumer protocol's format. */
export type Assignment = readonly { readonly topic: string; readonly partitions: readonly number[] }[] | null

/**
 * The format is an int16 version, then an array of topics, each with its partitions. Returns null if the bytes do not
 * parse.
 */
export function decodeAssignment(bytes: Buffer): Assignment {
  if (bytes.length === 0) return []
  try {
    let at = 2
    const int32 = () => {
      at += 4
      return bytes.readInt32BE(at - 4)
    }
    const text = () => {
      const length = bytes.readInt16BE(at)
      at += 2 + length
      return bytes.toString('utf8', at - length, at)
    }
    const array = <T>(read: () => T) => {
      const found: T[] = []
      for (let left = int32(); left > 0; left--) found.push(read())
      return found
    }
    return array(() => ({ topic: text(), partitions: array(int32) }))
  } catch {
    return null
  }
}
