/**
 * The formats of subscriptions and assignments in the classic consumer protocol. Each version extends the previous one,
 * and an unknown higher version is read like the newest known one.
 */
import { flattenRope, ropeOf } from '../../../base/rope.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { WireReader } from '../../../wire/reader.ts'
import { WireWriter } from '../../../wire/writer.ts'
import type { AssignedTopic } from '../model/assignment.ts'

export interface ClassicSubscription {
  /** Sorted, without duplicates. */
  readonly topicNames: readonly string[]
  /**
   * The partitions that the member keeps while it rejoins. An eager member has revoked all of them, and version 0 has
   * only eager members.
   */
  readonly owned: readonly AssignedTopic[]
  /** The generation in which the member was last assigned partitions, or -1 if the subscription does not say. */
  readonly generation: number
  readonly rackId: string | null
}

/** Returns null if the bytes are not in the consumer protocol's format. */
export function readSubscription(bytes: Buffer): ClassicSubscription | null {
  return read(bytes, (from, version) => {
    const topicNames = [...new Set(list(from, () => text(from)))].sort()
    from.skip(Math.max(from.length32(), 0))
    // Check the remaining length too, because kafkajs assignors put their own version number before the fields of
    // version 0.
    const has = (since: number) => version >= since && from.remaining > 0
    const owned = has(1) ? topicsIn(from) : []
    const generation = has(2) ? from.int32() : -1
    return { topicNames, owned, generation, rackId: (has(3) && text(from)) || null }
  })
}

/**
 * Returns null if the bytes are not in the consumer protocol's format. A member that the leader left out has an empty
 * buffer.
 */
export function readAssignment(bytes: Buffer): { topics: readonly AssignedTopic[]; hasUserData: boolean } | null {
  if (bytes.length === 0) return { topics: [], hasUserData: false }
  return read(bytes, from => ({ topics: topicsIn(from), hasUserData: from.remaining > 0 && from.length32() > 0 }))
}

/** Encodes version 0, without user data. */
export function encodeSubscription(topicNames: ReadonlySet<string>): Buffer {
  const to = new WireWriter()
  to.int16(0)
  to.int32(topicNames.size)
  for (const name of topicNames) to.string(name, false)
  to.int32(-1)
  return flattenRope(to.finish())
}

function read<T>(bytes: Buffer, body: (from: WireReader, version: number) => T): T | null {
  try {
    const from = new WireReader(ropeOf(bytes), bytes.length)
    const version = from.int16()
    return version < 0 ? null : body(from, version)
  } catch (error) {
    if (error instanceof ProtocolError) return null
    throw error
  }
}

function topicsIn(from: WireReader): AssignedTopic[] {
  return list(from, () => ({ topic: text(from), partitions: list(from, () => from.int32()) }))
}

function list<T>(from: WireReader, element: () => T): T[] {
  const length = Math.max(from.length32(), 0)
  from.claimElements(length, 2)
  return Array.from({ length }, element)
}

function text(from: WireReader): string {
  return from.string(Math.max(from.length16(), 0))
}
