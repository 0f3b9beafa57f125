/**
 * Encodes and decodes the assignment that the leader of a classic consumer group gives a member: partitions by topic.
 * Every version starts with the fields of version 0.
 */
import { flattenRope } from '../../../base/rope.ts'
import { WireWriter } from '../../../wire/writer.ts'

export interface AssignedTopic {
  readonly topic: string
  readonly partitions: readonly number[]
}

/**
 * Returns null if the bytes are not in the consumer protocol's format. Empty bytes mean that no partitions are
 * assigned.
 */
export function consumerAssignment(bytes: Buffer): readonly AssignedTopic[] | null {
  if (bytes.length === 0) return []
  try {
    return read(bytes)
  } catch (error) {
    // A read past the end means that the client uses a custom format.
    if (error instanceof RangeError) return null
    throw error
  }
}

/** Encodes version 0, without user data. */
export function encodeConsumerAssignment(topics: readonly AssignedTopic[]): Buffer {
  const to = new WireWriter()
  to.int16(0)
  to.int32(topics.length)
  for (const { topic, partitions } of topics) {
    to.string(topic, false)
    to.int32(partitions.length)
    for (const partition of partitions) to.int32(partition)
  }
  to.int32(-1)
  return flattenRope(to.finish())
}

function read(bytes: Buffer): AssignedTopic[] | null {
  if (bytes.readInt16BE(0) < 0) return null
  let at = 2
  const int32 = () => {
    at += 4
    return bytes.readInt32BE(at - 4)
  }
  /**
   * Reads an array length and checks that this many elements of at least `bytesMin` bytes fit in the remaining input.
   */
  const count = (bytesMin: number) => {
    const value = int32()
    if (value < 0 || value * bytesMin > bytes.length - at) throw new RangeError('more than there is')
    return value
  }
  return Array.from({ length: count(6) }, () => {
    const length = bytes.readUInt16BE(at)
    at += 2 + length
    if (at > bytes.length) throw new RangeError('more than there is')
    const topic = bytes.toString('utf8', at - length, at)
    return { topic, partitions: Array.from({ length: count(4) }, int32) }
  })
}
