/** What the members of a classic consumer group exchange through the coordinator, and how its leader assigns partitions. */
import { flattenRope, ropeOf } from '../../../base/rope.ts'
import { readBody, writeBody } from '../../../wire/compile.ts'
import {
  array,
  type Body,
  type Draft,
  int16,
  int32,
  type Message,
  message,
  nullableBytes,
  string,
  struct,
} from '../../../wire/messages/schema.ts'
import { WireReader } from '../../../wire/reader.ts'
import { WireWriter } from '../../../wire/writer.ts'
import type { TopicPartition } from '../api/types.ts'

/** Later versions only add fields, which these assignors do not need. */
const versionZero = { apiKey: -1, versions: [0, 0], flexibleSince: Number.POSITIVE_INFINITY } as const

export const subscription = message({
  name: 'ConsumerProtocolSubscription',
  ...versionZero,
  body: { version: int16, topics: array(string), userData: nullableBytes },
})

export const assignment = message({
  name: 'ConsumerProtocolAssignment',
  ...versionZero,
  body: { version: int16, topics: array(struct({ topic: string, partitions: array(int32) })), userData: nullableBytes },
})

export function encode<M extends Message>(format: M, body: Draft<M>): Buffer {
  const to = new WireWriter()
  writeBody(format, 0, to, body)
  return flattenRope(to.finish())
}

/** Null for bytes in another format. */
export function decode<M extends Message>(format: M, bytes: Buffer): Body<M> | null {
  try {
    return readBody(format, 0, new WireReader(ropeOf(bytes), bytes.length))
  } catch {
    return null
  }
}

export interface Member {
  readonly memberId: string
  readonly groupInstanceId: string | null
  readonly topics: readonly string[]
}

/** The protocols that a member offers, by its preference. kafkajs has a name of its own for round robin. */
export const protocolNames = {
  range: ['range', 'roundrobin', 'RoundRobinAssigner'],
  roundrobin: ['roundrobin', 'RoundRobinAssigner', 'range'],
} as const

/** Gives each partition to one of the members that subscribe to its topic, as Java's assignors of these names do. */
export function assign(
  protocol: string | null,
  members: readonly Member[],
  counts: ReadonlyMap<string, number>,
): Map<string, TopicPartition[]> {
  // Static members are sorted by their lasting ids, so that they keep their partitions.
  const nameOf = ({ groupInstanceId, memberId }: Member) =>
    groupInstanceId === null ? `1${memberId}` : `0${groupInstanceId}`
  const sorted = members
    .toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1))
    .map(one => ({ ...one, topics: new Set(one.topics) }))
  const shares = new Map(members.map(({ memberId }) => [memberId, [] as TopicPartition[]]))
  let turn = 0
  for (const topic of [...counts.keys()].sort()) {
    const takers = sorted.filter(({ topics }) => topics.has(topic))
    const count = takers.length === 0 ? 0 : (counts.get(topic) as number)
    if (protocol === 'range') {
      let partition = 0
      takers.forEach(({ memberId }, at) => {
        const end = partition + Math.floor(count / takers.length) + Number(at < count % takers.length)
        for (; partition < end; partition++) shares.get(memberId)?.push({ topic, partition })
      })
      continue
    }
    for (let partition = 0; partition < count; turn++) {
      const { memberId, topics } = sorted[turn % sorted.length]!
      if (topics.has(topic)) shares.get(memberId)?.push({ topic, partition: partition++ })
    }
  }
  return shares
}
