/** Arbitrary commands, and commands that make sense for a given state, for tests of the metadata. */

import { newestFeatureLevel } from '../../base/feature-levels.ts'
import type { DiskId, NodeId, Offset, SegmentId, TopicId } from '../../base/ids.ts'
import fc from '../../base/testing/fast-check.ts'
import { ackQuorumOf, type Placement, type Replica, type ReplicationConfig } from '../../chain/segment.ts'
import { draftsOf } from '../../wire/testing/arbitraries.ts'
import type { Command, CommandName } from '../commands.ts'
import type { Metadata } from '../metadata.ts'
import { commandSchemas } from '../state/command-schemas.ts'

const plain = { noNullPrototype: true }
const names = Object.keys(commandSchemas) as CommandName[]

export const anyId: fc.Arbitrary<TopicId> = fc
  .uint8Array({ minLength: 16, maxLength: 16 })
  .map(id => Buffer.from(id).toString('hex') as TopicId)

/** Every kind of command, with any values at all. */
export const anyCommand: fc.Arbitrary<Command> = fc.oneof(
  ...names.map(name => {
    const { schema } = commandSchemas[name]
    return draftsOf(schema, schema.versions[1]).map(body => ({ do: name, ...body }) as unknown as Command)
  }),
)

/** What a step of a random history draws; `pick` chooses among what there is, `off` makes it wrong now and then. */
export interface Step {
  readonly what: CommandName
  readonly pick: number
  readonly amount: number
  /** 0 in most steps. */
  readonly off: number
}

const often: readonly CommandName[] = [
  'createTopic',
  'registerNode',
  'registerNode',
  'sealAndOpen',
  'sealAndOpen',
  'sealAndOpen',
  'sealAndOpen',
  'beginRecovery',
  'completeRecovery',
  'completeRecovery',
  'addReplica',
  'markIncomplete',
  'configureBrokers',
  'sealAndOpen',
  'advanceStart',
  'setArchived',
  'setArchived',
  'releaseCopies',
  'removeReplica',
  'assignReplicas',
]

export const anyStep: fc.Arbitrary<Step> = fc.record(
  {
    what: fc.constantFrom(...names.filter(name => name !== 'setFeatureLevel'), ...often),
    pick: fc.nat(1000),
    amount: fc.nat(30),
    off: fc.constantFrom(0, 0, 0, 0, 0, 0, 0, 0, 1, -1),
  },
  plain,
)

/** A few nodes, all commands allowed, and a topic, to begin with. */
export const prelude: readonly Step[] = [
  ...[0, 1, 2, 3].map(pick => ({ what: 'registerNode', pick, amount: 0, off: 0 }) as const),
  { what: 'setFeatureLevel', pick: 0, amount: 0, off: 0 },
  { what: 'createTopic', pick: 1, amount: 0, off: 0 },
]

const nodesMax = 4
const diskOf = (nodeId: number, generation: number) => `d${nodeId}${generation}`.padStart(32, '0') as DiskId

/** What nodes 1 to 4 do at their start: a node whose turn it is comes back, now and then with another disk. */
function registration(metadata: Metadata, { pick, off }: Step) {
  const nodeId = (1 + (pick % nodesMax)) as NodeId
  const known = metadata.nodes.get(nodeId)
  const recorded = known?.incarnation ?? metadata.removedNodes.get(nodeId) ?? 0
  const isNewDisk = known === undefined || (!known.isUp && pick % 3 === 0)
  const tried = isNewDisk ? 0 : recorded - Math.abs(off)
  return {
    do: 'registerNode' as const,
    nodeId,
    diskId: isNewDisk ? diskOf(nodeId, recorded) : known.diskId,
    confirmed: tried,
    attempted: tried,
    incarnation: recorded + 1,
    rack: `rack-${nodeId % 2}`,
    addresses: [{ name: 'peer', host: `n${nodeId}`, port: pick }],
    wasClean: pick % 2 === 0,
    featureLevel: newestFeatureLevel,
  }
}

/** A command that a client or a node might send in this state; where `off` is not 0, a wrong one. */
export function commandFor(metadata: Metadata, step: Step): Command {
  const { what, pick, amount, off } = step
  const topics = [...metadata.topics.values()]
  const topic = topics[pick % (topics.length || 1)]
  const topicId = topic?.id ?? ('ffffffffffffffffffffffffffffffff' as TopicId)
  const index = pick % (topic?.partitions.length ?? 1)
  const chosen = topic?.partitions[index]
  const ref = { topicId, partition: index + (off < 0 ? 100 : 0) }
  const versioned = { ...ref, version: (chosen?.version ?? 0) + Math.max(off, 0) }
  const last = chosen?.chain.at(-1)
  const any = chosen?.chain[amount % (chosen.chain.length || 1)]
  const segment = (last?.id ?? 1) as SegmentId
  const old = (any?.id ?? 1) as SegmentId
  const end = ((last?.base ?? 0) + amount) as Offset
  const facts = { end, bytes: amount * 100, maxTimestamp: pick, checksum: pick * 31 }
  const replicas = someReplicas(metadata, pick, 3)
  const config: ReplicationConfig = { replicas: 3, minInsync: 1, flush: 'sync', uncleanSeal: pick % 2 === 0 }
  const next = placementOf(replicas, chosen?.config ?? config)
  const one = replicas[amount % (replicas.length || 1)] ?? ghost
  const remnants = [
    { segment: old, end: ((any?.base ?? 0) + (pick % 4)) as Offset, bytes: amount, nodes: [one.nodeId] },
    { segment, end, bytes: amount, nodes: pick % 3 === 0 ? [] : [one.nodeId] },
  ]
  switch (what) {
    case 'registerNode':
      return registration(metadata, step)
    case 'registerWithRole':
      return { ...registration(metadata, step), do: what, role: amount % 2 === 0 ? 'broker' : 'storage' }
    case 'setNodeUp':
    case 'removeNode': {
      const nodeId = (1 + (pick % nodesMax)) as NodeId
      const incarnation = (metadata.nodes.get(nodeId)?.incarnation ?? 0) + off
      return what === 'removeNode'
        ? { do: what, nodeId, incarnation }
        : { do: what, nodeId, incarnation, isUp: amount % 3 === 0 }
    }
    case 'trimJournal':
    case 'closeJournal':
    case 'takeIn':
      return journalCommand(metadata, { ...step, what })
    case 'takeNodeId': {
      const known = [{ nodeId: (1 + (amount % nodesMax)) as NodeId, host: 'founder', port: 9093 }]
      return { do: what, diskId: diskOf(9, amount % 4), wanted: (off === 0 ? -1 : pick % nodesMax) as NodeId, known }
    }
    case 'setPeerAddress': {
      const nodeId = (1 + (pick % nodesMax)) as NodeId
      return { do: what, nodeId, incarnation: metadata.recordedIncarnation(nodeId) + off, host: 'moved', port: amount }
    }
    case 'setNodeState': {
      const state = ['active', 'draining', 'draining', 'lost', 'removed'][amount % 5] as string
      return { do: what, nodeId: (1 + (pick % nodesMax)) as NodeId, state, acceptsDataLoss: off !== 0, nowMs: pick }
    }
    case 'createTopic': {
      const newId = (0x1000 + pick).toString(16).padStart(32, '0') as TopicId
      const configs = [{ name: 'retention.ms', value: String(amount) }]
      const partitions = off < 0 ? 0 : 1 + (amount % 2)
      const common = { do: what, topicId: newId, name: `topic-${pick % 4}`, partitions, configs, nowMs: pick } as const
      if (pick % 4 === 0) return { ...common, writer: 1 as NodeId }
      const placements = replicas.length === 0 ? [] : [{ partition: amount % 2, count: 2, next }]
      if (pick % 5 !== 0) return { ...common, replication: config, placements }
      const nodes = replicas.map(({ nodeId }) => nodeId)
      return { ...common, replication: config, placements, assignments: [{ partition: 0, nodes }] }
    }
    case 'configureTopic': {
      const version = (topic?.version ?? 0) + off
      return { do: what, topicId, version, configs: [{ name: 'a', value: `${amount}` }], replication: config }
    }
    case 'deleteTopic':
    case 'purgeTopic':
      return { do: what, topicId }
    case 'rollOneCopy':
      return {
        do: what,
        ...versioned,
        end,
        bytes: amount * 100,
        maxTimestamp: pick,
        writer: (1 + (pick % 7 === 0 ? 1 : 0)) as NodeId,
        nowMs: pick,
      }
    case 'openFirst':
      return { do: what, ...versioned, next, nowMs: pick }
    case 'sealAndOpen': {
      const complete = (last?.replicas ?? []).map(replica => replica.nodeId)
      const epoch = (last?.writeEpoch ?? 0) + off
      return { do: what, ...ref, segment, epoch, ...facts, complete, reason: 'size', next, nowMs: pick }
    }
    case 'beginRecovery':
      return { do: what, ...ref, segment, epoch: (last?.writeEpoch ?? 0) + off, recoverer: 1 as NodeId }
    case 'completeRecovery': {
      const epoch = (last?.recoveryEpoch ?? 0) + off
      return { do: what, ...ref, segment, epoch, ...facts, complete: replicas, next, nowMs: pick }
    }
    case 'addReplica':
    case 'markIncomplete':
      return { do: what, ...ref, segment: old, replica: one }
    case 'setChecksum':
      return { do: what, ...ref, segment: old, checksum: off === 0 ? (any?.checksum ?? 0) || pick : pick }
    case 'removeReplica':
      return { do: what, ...ref, segment: old, nodeId: one.nodeId }
    case 'removeSurplus':
      return { do: what, ...versioned, segment: old, nodeId: one.nodeId }
    case 'replaceSealed': {
      const id = (pick % 3 === 0 ? metadata.nextSegmentId - amount : 0) as SegmentId
      const compacted = {
        bytes: amount,
        maxTimestamp: pick,
        checksum: pick,
        replicas,
        id: Math.max(id, 0) as SegmentId,
      }
      return { do: what, ...versioned, old: [old], compacted }
    }
    case 'mergeSealed':
    case 'rewriteSealed': {
      const base = any?.base ?? (0 as Offset)
      const end = any?.end ?? (1 as Offset)
      const archive = [{ object: `p1-1-${pick}`, position: 1, length: 2, crc: 3, etag: '', base, end }]
      const facts = { id: 0 as SegmentId, bytes: any?.bytes ?? 0, maxTimestamp: pick, checksum: pick }
      const cleanedTo = pick % 2 === 0 ? end : (-1 as Offset)
      return { do: what, ...versioned, old: [old], proposer: one, ...facts, cleanedTo, archive, replicas: [] }
    }
    case 'setArchived': {
      const known = any?.archive ?? []
      const from = known.at(-1)?.end ?? any?.base ?? (0 as Offset)
      const to = Math.min(from + 1 + (pick % 9), any?.end ?? Number.POSITIVE_INFINITY) as Offset
      const range = { object: `p1-1-${pick}`, position: 1, length: 2, crc: 3, etag: 'e', base: from, end: to }
      const merged = { ...range, base: any?.base ?? from }
      const archive = pick % 4 === 0 ? [merged] : [...known.slice(Math.max(off, 0)), range]
      return { do: what, ...versioned, segment: old, archive }
    }
    case 'releaseCopies':
    case 'forgetArchive':
      return { do: what, ...versioned, segment: old }
    case 'giveUpObjects':
      return { do: what, ...ref, base: any?.base ?? (0 as Offset), object: any?.archive[0]?.object ?? 'p1-1-1' }
    case 'giveUpSegments':
      return { do: what, ...ref, segments: [old], areCorrupt: off > 0 }
    case 'forceFeatureLevel':
      return { do: what, level: newestFeatureLevel, passedOver: [one.nodeId] }
    case 'recoverCluster': {
      const survivors = someReplicas(metadata, pick, Math.max(1, metadata.nodes.size - Math.abs(off)))
      const partitions = [{ ...ref, remnants }]
      return { do: what, survivors, partitions, skippedIds: pick % 7, leaderEpoch: pick % 5000, nowMs: pick }
    }
    case 'recoverPartition':
      return { do: what, ...versioned, survivors: [one.nodeId], remnants, nowMs: pick }
    case 'takeBack':
    case 'shortenReplica':
      return {
        do: what,
        ...ref,
        segment: old,
        replica: one,
        end: ((any?.base ?? 0) + off + 1) as Offset,
        bytes: amount,
      }
    case 'keepLongestReplica': {
      const ends = { sealedEnd: (any?.end ?? 0) as Offset, end: ((any?.base ?? 0) + off + 1) as Offset }
      return { do: what, ...ref, segment: old, ...ends, short: [...(any?.complete ?? [])], replica: one, bytes: amount }
    }
    case 'restoreChain': {
      if (any === undefined) return { do: what, ...versioned, logStartOffset: 0 as Offset, removed: [], segments: [] }
      const { writer, writerIncarnation, writeEpoch, leaderEpoch, ackQuorum, base, createdAtMs } = any
      const placed = { writer, writerIncarnation, writeEpoch, leaderEpoch, ackQuorum, base, createdAtMs }
      const held = { replicas: [one], complete: [one.nodeId], sealReason: 'forced recovery' as const }
      const row = {
        ...placed,
        ...facts,
        ...held,
        id: (pick % 2 === 0 ? old : 0) as SegmentId,
        originId: 0 as SegmentId,
      }
      const segments = [{ ...row, end: ((any.end ?? end) + off) as Offset }]
      return { do: what, ...versioned, logStartOffset: chosen?.logStartOffset as Offset, removed: [old], segments }
    }
    case 'forgetObjects':
      return { do: what, keys: [...metadata.condemned.keys()].slice(0, amount % 4) }
    case 'setStore':
      return { do: what, url: `s3://bucket-${pick % 3}`, era: metadata.era + off, skippedIds: pick % 7 }
    case 'beginLife': {
      const { era } = metadata
      return { do: what, from: era + (pick % 2), era: era + off, skippedIds: pick % 7, leaderEpoch: pick % 5000 }
    }
    case 'advanceStart':
      return { do: what, ...versioned, offset: Math.max((chosen?.logStartOffset ?? 0) + amount - 3, 0) as Offset }
    case 'dropSegments': {
      const through = chosen?.chain.findLast(other => other.state === 'deleting')?.id ?? (pick as SegmentId)
      return { do: what, ...versioned, through }
    }
    case 'allocateProducerIds':
      return { do: what, nodeId: 1 as NodeId, count: off < 0 ? 0 : 1 + amount }
    case 'takeSegmentId':
      return { do: what }
    case 'changeUsers': {
      const named = { user: `user-${pick % 5}`, mechanism: 1 + (amount % 2) + Math.max(off, 0) * 5 }
      const keys = { salt: bytesOf(pick), iterations: 4096, storedKey: bytesOf(amount), serverKey: bytesOf(off) }
      const isRemoved = amount % 3 === 0
      return {
        do: what,
        removals: isRemoved ? [named] : [],
        credentials: isRemoved ? [] : [{ ...named, ...keys }],
        isFirst: pick % 3 === 0,
        isOfJaasFile: amount % 5 === 0,
        hasNamedSuperUsers: pick % 4 === 1,
        demotions: amount % 7 === 1 ? [named.user] : [],
      }
    }
    case 'changeAcls': {
      const known = [...metadata.security.acls.all()]
      const common = { resourceType: 2 + (pick % 4), patternType: 3 + (amount % 2), resourceName: `t${pick % 9}` }
      const rule = {
        ...common,
        principal: 'User:a',
        host: amount % 4 === 0 ? '10.1.0.0/16' : '*',
        operation: 2 + (amount % 9),
        permission: 2 + (pick % 2),
      }
      return {
        do: what,
        removals: known.slice(0, amount % 3),
        additions: off < 0 ? [] : [rule],
        matchesSubnets: pick % 3 === 0,
      }
    }
    case 'changeQuotas': {
      const entity = [{ type: 'user', name: pick % 3 === 0 ? null : `user-${pick % 3}` }]
      return {
        do: what,
        changes: [{ entity, key: 'producer_byte_rate', value: amount, isRemoved: amount % 3 === 0 }],
      }
    }
    case 'changeTenant': {
      const limits = [{ name: 'connections', value: amount % 4 === 0 ? -1 : amount }]
      const action = ['add', 'set', 'remove'][amount % 3] as string
      return { do: what, name: `tenant-${pick % 2}`, action, limits, adopts: off < 0 }
    }
    case 'changeTable': {
      const action = ['resize', 'beginRemoval', 'endRemoval'][amount % 3] as string
      const topicId = String(pick % 2).repeat(32) as TopicId
      return { do: what, topicId, name: `tenant-${pick % 2}.table`, action, bytes: amount }
    }
    case 'configureBrokers': {
      const configs = amount % 3 === 0 ? [] : [{ name: 'log.retention.ms', value: String(amount) }]
      return { do: what, scope: (pick % 4) - 1, version: metadata.brokerConfigs.version + Math.max(off, 0), configs }
    }
    case 'registerSchema':
    case 'deleteSchemas':
    case 'configureSubject': {
      const subject = `subject-${pick % 2}`
      const { revision, versions } = metadata.registry.subject(subject)
      const basis = { subject, revision: revision + Math.max(off, 0), defaultsRevision: 0 }
      const last = versions.at(-1)?.version ?? 0
      if (what === 'deleteSchemas') return { do: what, ...basis, versions: [last], isPermanent: amount % 2 === 0 }
      if (what === 'configureSubject') return { do: what, ...basis, level: 'FULL', mode: '', subjectsMax: 2 }
      const schema = {
        type: 'AVRO',
        text: Buffer.from(`${amount % 4}`),
        hash: `${amount % 4}`,
        references: [],
      } as const
      const ids = { id: off < 0 ? amount : 0, reusesId: false, nowMs: amount }
      return { do: what, ...basis, ...schema, ...ids, version: last + 1, isDeleted: false, bytesMax: 9, versionsMax: 9 }
    }
    case 'configureGroup': {
      const groupId = `group-${pick % 3}`
      const configs = amount % 3 === 0 ? [] : [{ name: 'share.delivery.count.limit', value: String(amount) }]
      const version = metadata.groupConfigs.of(groupId).version + Math.max(off, 0)
      return { do: what, groupId, version, configs, groupsMax: 2 }
    }
    case 'setLeaseLength':
      return { do: what, version: metadata.leaseLength.version + off, newMs: 3000 * (pick % 3) }
    case 'setFeatureLevel':
      return { do: what, level: newestFeatureLevel }
    case 'createPartitions': {
      const version = (topic?.version ?? 0) + Math.max(off, 0)
      const count = topic?.partitions.length ?? 0
      const total = off < 0 ? count : count + 1 + (amount % 2)
      const placed = placementOf(replicas, topic?.replication ?? config)
      const placements = pick % 3 === 0 ? [] : [{ partition: count, count: 2, next: placed }]
      const assignments = pick % 5 === 0 ? [{ partition: count, nodes: replicas.map(({ nodeId }) => nodeId) }] : []
      return { do: what, topicId, version, total, placements, nowMs: pick, assignments }
    }
    case 'numberSegments':
      return { do: what, topicId }
    case 'unassignReplicas':
      return { do: what, topicId, version: (topic?.version ?? 0) + Math.max(off, 0) }
    case 'assignReplicas': {
      const version = (topic?.version ?? 0) + Math.max(off, 0)
      const nodes = someReplicas(metadata, pick, amount % 4).map(({ nodeId }) => nodeId)
      return { do: what, topicId, version, assignments: [{ partition: ref.partition, nodes }] }
    }
  }
}

const bytesOf = (value: number) => Buffer.from(`bytes ${value}`)

const ghost: Replica = { nodeId: 9 as NodeId, diskId: diskOf(9, 9), incarnation: 1 }

function someReplicas(metadata: Metadata, pick: number, count: number): Replica[] {
  const all = [...metadata.nodes].map(([nodeId, { diskId, incarnation }]) => ({ nodeId, diskId, incarnation }))
  const from = pick % (all.length || 1)
  return [...all.slice(from), ...all.slice(0, from)].slice(0, count)
}

function placementOf(replicas: readonly Replica[], config: ReplicationConfig): Placement {
  const some = replicas.slice(0, config.replicas)
  const first = some[0] ?? ghost
  const ackQuorum = ackQuorumOf(some.length, config.minInsync)
  return { writer: first.nodeId, writerIncarnation: first.incarnation, replicas: some, ackQuorum }
}

function journalCommand(
  { journals }: Metadata,
  { what, pick, amount, off }: Step & { readonly what: 'trimJournal' | 'closeJournal' | 'takeIn' },
): Command {
  const all = [...journals.records.values()]
  const { id: journal = 0, version = 0, from = 0 } = all[pick % all.length] ?? {}
  const object = `b${journal}-1-1-${pick}`
  if (what === 'closeJournal') return { do: what, journal }
  if (what === 'trimJournal')
    return {
      do: what,
      journal,
      version: version + off,
      from: from + amount,
      shared: [object],
      store: pick % 2 ? 'v' : '',
    }
  const segments = journals.segmentsOf(journal).map(({ partition: { topicId, index }, segment: { id, base, end } }) => {
    const to = (end ?? base + amount) as Offset
    const archive = to > base ? [{ object, position: 64, length: 100, base, end: to, crc: 1, etag: '' }] : []
    const facts = { bytes: 100, maxTimestamp: pick, checksum: 1 }
    return { topicId, partition: index, segment: id, ...facts, isCut: false, archive, next: [] }
  })
  return { do: what, journal, segments, nowMs: pick }
}
