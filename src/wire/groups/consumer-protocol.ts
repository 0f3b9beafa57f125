/**
 * The formats of subscriptions and assignments in the classic consumer protocol. Each version extends the previous one,
 * and an unknown higher version is read like the newest known one.
 */
import { ropeOf } from '../../base/rope.ts'
import { ProtocolError } from '../protocol-error.ts'
import { WireReader } from '../reader.ts'
import { WireWriter } from '../writer.ts'

export interface AssignedTopic {
  readonly topic: string
  readonly partitions: readonly number[]
}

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
    const topicNames = [...new Set(subscribedIn(from))].sort()
    // Check the remaining length too, because kafkajs assignors put their own version number before the fields of
    // version 0.
    const has = (since: number) => version >= since && from.remaining > 0
    const owned = has(1) ? topicsIn(from) : []
    const generation = has(2) ? from.int32() : -1
    return { topicNames, owned, generation, rackId: (has(3) && text(from)) || null }
  })
}

/** Reads only the fields of version 0, so it also accepts a subscription whose later fields are in another format. */
export const subscriptionTopics = (bytes: Buffer): readonly string[] | null => read(bytes, subscribedIn)

/**
 * Returns null if the bytes are not in the consumer protocol's format. A member that the leader left out has an empty
 * buffer.
 */
export function readAssignment(bytes: Buffer): { topics: readonly AssignedTopic[]; hasUserData: boolean } | null {
  if (bytes.length === 0) return { topics: [], hasUserData: false }
  return read(bytes, from => ({ topics: topicsIn(from), hasUserData: from.remaining > 0 && from.length32() > 0 }))
}

/** As `readAssignment`, but ignores whatever follows the partitions. */
export const consumerAssignment = (bytes: Buffer): readonly AssignedTopic[] | null =>
  bytes.length === 0 ? [] : read(bytes, topicsIn)

export function encodeSubscription(topicNames: Iterable<string>, userData: Buffer | null = null): Buffer {
  return encode([...topicNames], userData, (to, name) => to.string(name, false))
}

/** It has no user data, because Kafka does not convert a group to KIP-848 whose assignments have any. */
export function encodeConsumerAssignment(topics: readonly AssignedTopic[]): Buffer {
  return encode(topics, null, (to, { topic, partitions }) => {
    to.string(topic, false)
    to.int32(partitions.length)
    for (const partition of partitions) to.int32(partition)
  })
}

/** Encodes version 0. */
function encode<T>(topics: readonly T[], userData: Buffer | null, write: (to: WireWriter, topic: T) => void): Buffer {
  const to = new WireWriter()
  to.int16(0)
  to.int32(topics.length)
  for (const topic of topics) write(to, topic)
  to.int32(userData?.length ?? -1)
  return Buffer.concat([...to.finish().chunks, userData ?? Buffer.alloc(0)])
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

/** A null list is no empty subscription, which would let the group's offsets expire. */
function subscribedIn(from: WireReader): string[] {
  const length = from.length32()
  if (length < 0) throw new ProtocolError('a subscription has no list of topics')
  const names = list(from, () => text(from), length)
  from.skip(Math.max(from.length32(), 0))
  return names
}

function topicsIn(from: WireReader): AssignedTopic[] {
  return list(from, () => ({ topic: text(from), partitions: list(from, () => from.int32()) }))
}

function list<T>(from: WireReader, element: () => T, length = Math.max(from.length32(), 0)): T[] {
  from.claimElements(length, 2)
  return Array.from({ length }, element)
}

function text(from: WireReader): string {
  return from.string(Math.max(from.length16(), 0))
}
