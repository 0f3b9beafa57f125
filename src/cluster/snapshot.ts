/**
 * The metadata snapshot: the whole state in one encoded structure (docs/formats/metadata.md). The Raft leader sends it
 * to a follower that lags, and the file `metadata` stores it with its position in the Raft log. A restored state equals
 * the saved one, byte for byte.
 */

import { newestFeatureLevel, tooNew } from '../base/feature-levels.ts'
import type { LogIndex, NodeId, SegmentId, Term, TopicId } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import type { Partition, ReplicationConfig, Segment, SegmentState } from '../chain/segment.ts'
import type { Steps } from '../io/steps.ts'
import { decodeOrThrowCorrupt } from '../log/disk/whole-file.ts'
import type { Snapshot } from '../raft/events.ts'
import type { Membership } from '../raft/membership.ts'
import type { HardState } from '../raft/storage.ts'
import type { QuotaEntityType } from '../security/quota.ts'
import { listLimits, withLimits } from '../security/tenants.ts'
import { readHead } from '../wire/compile.ts'
import { lazily, longRecordEncoder } from '../wire/long-records.ts'
import {
  array,
  type Body,
  bool,
  bytes,
  type Draft,
  essential,
  float64,
  int8,
  int16,
  int32,
  int64,
  message,
  nullableArray,
  since,
  string,
  struct,
  type Type,
  tagged,
  uint32,
  until,
  uuid,
} from '../wire/messages/schema.ts'
import { encodeRecord, onDisk } from '../wire/on-disk.ts'
import { WireReader } from '../wire/reader.ts'
import { replicationOf, wantedOf } from './assignment.ts'
import type { DisklessJournalState } from './diskless-journals.ts'
import { Metadata } from './metadata.ts'
import { defaultLeaseLength } from './node-changes.ts'
import type { Outcome, Refusal } from './outcome.ts'
import { singleReplicaPlacement } from './replayed-commands.ts'
import { registrySchema } from './schemas/commands.ts'
import { mechanismNumbers, mechanismsByNumber, type SecurityState, type User } from './security-state.ts'
import type { NodeState } from './state/nodes.ts'
import {
  acl,
  diskId,
  leaderEpoch,
  nodeAddress,
  nodeId,
  nodeRole,
  offset,
  quotaEntity,
  replica,
  replicationConfig,
  scramKeys,
  sealReason,
  segmentId,
  tenantLimits,
  topicConfigs,
  uploadedRange,
} from './state/record-schemas.ts'
import type { Topic } from './state/topics.ts'

const segmentStates: readonly SegmentState[] = ['open', 'sealed', 'deleting', 'sealing']

/**
 * The stored form of a segment's metadata. Version 0 is the format of standalone brokers from before clusters, and
 * appears only within version 0 of the file `metadata`.
 */
const segmentSchema = struct({
  id: segmentId,
  base: offset,
  /** -1 until the segment is sealed. */
  end: offset,
  state: int8,
  writer: nodeId,
  writerIncarnation: since(1, int64, 0),
  writeEpoch: int64,
  /** -1 if no recovery has begun. */
  recoveryEpoch: since(1, int64, -1),
  leaderEpoch,
  nodes: until(0, array(nodeId), []),
  replicas: since(1, array(replica), []),
  complete: since(1, nullableArray(nodeId), null),
  ackQuorum: since(1, int32, 1),
  bytes: int64,
  maxTimestamp: int64,
  checksum: since(1, uint32, 0),
  archive: since(1, array(uploadedRange), []),
  createdAtMs: int64,
  sealReason: since(1, sealReason, 'none'),
  /** The id of a diskless segment's journal in the object store. 0 if the segment is not diskless. */
  journal: tagged(0, 1, int64, 0),
  /**
   * Set only for a rewritten segment: the id under which its last records were written (else 0), and the offset below
   * which it is compacted (else -1).
   */
  originId: tagged(1, 1, segmentId, 0 as SegmentId),
  cleanedTo: tagged(2, 1, offset, -1 as Segment['base']),
})

const journalSchema = struct({
  id: int64,
  nodeId,
  incarnation: int64,
  store: string,
  state: string as unknown as Type<DisklessJournalState>,
  version: int64,
  from: int64,
  shared: array(string),
})

const nodeSchema = struct({
  id: nodeId,
  diskId,
  incarnation: int64,
  isUp: since(1, bool, true),
  rack: since(1, string, ''),
  addresses: since(1, array(nodeAddress), []),
  wasClean: since(1, bool, false),
  featureLevel: since(1, int16, 1),
  registeredBy: since(1, uuid),
  state: tagged(2, 1, string as unknown as Type<NodeState>, 'active'),
  role: tagged(4, 1, nodeRole, 'both'),
})

const topicSchema = struct({
  id: uuid,
  name: string,
  isDeleting: bool,
  version: since(1, int64, 0),
  configs: topicConfigs,
  replication: since(1, replicationConfig),
  partitions: array(
    struct({
      version: int64,
      nextEpoch: int64,
      leaderEpoch,
      logStartOffset: offset,
      chain: array(segmentSchema),
      /** These are tagged fields, so that older releases can still read partitions without an assignment. */
      assignment: tagged(0, 1, array(nodeId), []),
      movedFrom: tagged(1, 1, array(nodeId), []),
      cuts: tagged(2, 1, array(struct({ leaderEpoch, offset })), []),
      /** At most one. */
      numberings: tagged(3, 1, array(struct({ first: int64, bases: array(offset) })), []),
    }),
  ),
})

const userSchema = struct({
  name: string,
  isSuper: bool,
  credentials: array(struct({ mechanism: int8, ...scramKeys })),
  /** A mechanism's number, or 0. */
  earlierPassword: tagged(0, 3, int8, 0),
})

const quotaSchema = struct({ entity: quotaEntity, limits: array(struct({ key: string, value: float64 })) })

const tableSchema = struct({
  id: uuid,
  name: string,
  bytes: int64,
  isRemoving: bool,
  lastConfigs: tagged(0, 3, topicConfigs, []),
})

const outcomeSchema = struct({ requestId: uuid, ok: bool, value: int64, error: string, message: string })

const stateHead = {
  featureLevel: int16,
  applied: int64,
  nextSegmentId: int64,
  nextProducerId: int64,
  nodes: array(nodeSchema),
}

/**
 * The metadata state without Raft's fields. A newer version of this format is written only from the feature level at
 * which every node can read it.
 */
export const metadataState = message({
  name: 'MetadataState',
  ...onDisk,
  versions: [1, 3],
  body: {
    ...stateHead,
    removedNodes: array(struct({ id: nodeId, incarnation: int64 })),
    topics: array(topicSchema),
    outcomes: array(outcomeSchema),
    storeUrl: essential(since(2, string, '')),
    era: essential(since(2, int64, 0)),
    restoredFrom: essential(since(2, segmentId, 0 as SegmentId)),
    condemned: essential(since(2, array(struct({ key: string, applied: int64 })), [])),
    users: essential(since(3, array(userSchema), [])),
    acls: essential(since(3, array(acl), [])),
    quotas: essential(since(3, array(quotaSchema), [])),
    lostDisks: tagged(0, 3, array(diskId), []),
    brokerConfigsVersion: tagged(1, 3, int64, 0),
    brokerConfigs: tagged(2, 3, array(struct({ scope: int32, configs: topicConfigs })), []),
    peers: tagged(3, 3, array(struct({ id: nodeId, diskId, host: string, port: int32 })), []),
    departedNodes: tagged(5, 3, array(nodeId), []),
    retiredDisks: tagged(9, 3, int32, 0),
    journals: tagged(10, 3, array(journalSchema), []),
    isStateless: tagged(14, 3, bool, false),
    groupConfigs: tagged(20, 3, array(struct({ groupId: string, version: int64, configs: topicConfigs })), []),
    tenants: tagged(30, 3, array(struct({ name: string, limits: tenantLimits })), []),
    registry: tagged(40, 3, array(registrySchema), []),
    leaseLength: tagged(50, 3, struct({ version: int64, newMs: int32, longestMs: int32 }), defaultLeaseLength),
    tables: tagged(60, 3, array(tableSchema), []),
    /** The positions in `acls` of those that match a subnet. */
    subnetAcls: tagged(70, 3, array(int32), []),
    readsJaasFile: tagged(71, 3, bool, false),
  },
})

/** The file `metadata`: a position in the Raft log, and the state at that position. */
export const metadataFile = message({
  name: 'Metadata',
  ...onDisk,
  versions: [0, 1],
  body: {
    /** The last entry of the Raft log that this state includes. */
    lastIndex: int64,
    lastTerm: int64,
    /** Raft's term and vote when the file was saved. */
    term: int64,
    votedFor: int32,
    nextSegmentId: until(0, int64, 0),
    nextProducerId: until(0, int64, 0),
    nodes: until(0, array(nodeSchema), []),
    topics: until(0, array(topicSchema), []),
    outcomes: until(0, array(outcomeSchema), []),
    /** The Raft membership at `lastIndex`. */
    membership: since(1, array(struct({ nodeId, diskId, isVoter: bool })), []),
    /** The encoded `metadataState`, prefixed with its version. */
    state: since(1, bytes),
    /**
     * Set if the snapshot came from the Raft leader. Raft entries in the journal up to this sequence number belong to
     * the log that the snapshot replaces.
     */
    replacesThrough: tagged(0, 1, int64, -1),
  },
})

type StateBody = Body<typeof metadataState>
type StateDraft = Draft<typeof metadataState>

/** The decoded contents of the file `metadata`: Raft's fields and the encoded state. */
export interface SavedMetadata {
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  readonly hardState: HardState
  /** Null in a standalone broker's file from before clusters. */
  readonly membership: Membership | null
  /** In the format of `encodeMetadata`. */
  readonly state: Buffer
}

const stateVersion = metadataState.versions[1]
const versionPrefix = Buffer.from([0, stateVersion])

/** Encodes the state as a two-byte version followed by a `metadataState` structure. */
export function encodeMetadata(metadata: Metadata): Buffer {
  return Buffer.concat([versionPrefix, encodeRecord(metadataState, draftOf(metadata), stateVersion)])
}

let encodeLong: ReturnType<typeof longRecordEncoder<typeof metadataState>> | undefined

/**
 * Like `encodeMetadata`, but incremental. It encodes the state as of this call, so commands may be applied between the
 * steps.
 */
export function encodeMetadataInSteps(metadata: Metadata): Steps<Buffer> {
  encodeLong ??= longRecordEncoder(metadataState, stateVersion, ['topics', 'partitions', 'chain'])
  return encodeLong(versionPrefix, draftOf(metadata))
}

export function decodeMetadata(encoded: Buffer): Metadata {
  const known = decodedOnce.get(encoded)
  // Startup decodes the same buffer twice, so the first result is cached. Both results can share the topic objects,
  // because those are immutable.
  if (known !== undefined) {
    decodedOnce.delete(encoded)
    return restore(known)
  }
  const { topics, ...state } = decodeOrThrowCorrupt(
    metadataState,
    encoded.subarray(2),
    'the metadata',
    versionOf(encoded),
  )
  const decoded = { ...state, topics: topics.map(toTopic) }
  decodedOnce.set(encoded, decoded)
  return restore(decoded)
}

/** The request id of the last command whose outcome the snapshot remembers. */
export function lastRequestIn(encoded: Buffer): TopicId | undefined {
  const { outcomes } = decodeOrThrowCorrupt(metadataState, encoded.subarray(2), 'the metadata', versionOf(encoded))
  return outcomes.at(-1)?.requestId
}

type State = Omit<StateBody, 'topics'>
interface Decoded extends State {
  readonly topics: readonly Topic[]
}
const decodedOnce = new WeakMap<Buffer, Decoded>()

function versionOf(encoded: Buffer): number {
  const version = encoded.length < 2 ? 0 : encoded.readUInt16BE(0)
  const [oldest, newest] = metadataState.versions
  if (version < oldest || version > newest) throw tooNew(`the metadata has version ${version}`)
  return version
}

/**
 * A node's incarnation (its number of starts) according to a snapshot. Nodes come first in the encoding, so the
 * potentially long rest is not read.
 */
export function incarnationIn(encoded: Buffer, id: NodeId): number {
  const head = message({ name: 'MetadataState', ...onDisk, versions: metadataState.versions, body: stateHead })
  const state = readHead(head, versionOf(encoded), new WireReader(ropeOf(encoded.subarray(2))))
  checkLevel(state)
  return state.nodes.find(node => node.id === id)?.incarnation ?? 0
}

/** Converts a Raft snapshot to the contents of the file `metadata`. */
export function toFile(
  { index, term: lastTerm, membership, data }: Snapshot,
  { term, votedFor }: HardState,
): Draft<typeof metadataFile> {
  return {
    lastIndex: index,
    lastTerm,
    term,
    votedFor: votedFor ?? -1,
    membership: membership.map(seat => ({ nodeId: seat.nodeId, diskId: seat.diskId, isVoter: seat.role === 'voter' })),
    state: data,
  }
}

export function fromFile(file: Body<typeof metadataFile>): SavedMetadata {
  const { lastIndex, lastTerm, term, votedFor, membership, state } = file
  const isOneNode = state.length === 0
  return {
    lastIndex: lastIndex as LogIndex,
    lastTerm: lastTerm as Term,
    hardState: { term: term as Term, votedFor: votedFor < 0 ? null : (votedFor as NodeId) },
    membership: isOneNode
      ? null
      : membership.map(({ isVoter, ...seat }) => ({ ...seat, role: isVoter ? 'voter' : 'learner' })),
    state: isOneNode ? encodeMetadata(restoreOneNode(file)) : state,
  }
}

/**
 * Captures the metadata for encoding. The result shares only immutable objects with the live metadata, so later
 * commands do not affect it.
 */
function draftOf(metadata: Metadata): StateDraft {
  return {
    featureLevel: metadata.featureLevel,
    applied: metadata.applied,
    nextSegmentId: metadata.nextSegmentId,
    nextProducerId: metadata.nextProducerId,
    nodes: [...metadata.nodes].map(([id, node]) => ({ id, ...node })),
    removedNodes: [...metadata.removedNodes].map(([id, incarnation]) => ({ id, incarnation })),
    topics: lazily([...metadata.topics.values()], topic => ({
      ...topic,
      configs: listOf(topic.configs),
      partitions: lazily(topic.partitions, partition => ({
        ...partition,
        chain: lazily(partition.chain, fromSegment),
        numberings: partition.numbering === undefined ? [] : [partition.numbering],
      })),
    })),
    outcomes: [...metadata.outcomes].map(([requestId, outcome]) =>
      outcome.ok
        ? { requestId, ok: true, value: outcome.value, error: '', message: '' }
        : { requestId, ok: false, value: 0, error: outcome.error, message: outcome.message },
    ),
    storeUrl: metadata.storeUrl,
    era: metadata.era,
    restoredFrom: metadata.restoredFrom as SegmentId,
    condemned: [...metadata.condemned].map(([key, applied]) => ({ key, applied })),
    ...draftOfSecurity(metadata.security),
    lostDisks: [...metadata.lostDisks],
    departedNodes: [...metadata.departedNodes],
    retiredDisks: metadata.retiredDisks,
    peers: [...metadata.peers].map(([id, record]) => ({ id, ...record })),
    journals: [...metadata.journals.records.values()],
    isStateless: metadata.isStateless,
    leaseLength: metadata.leaseLength,
    registry: metadata.registry.save(),
    tables: [...metadata.tables.records].map(([id, record]) => ({
      id,
      ...record,
      lastConfigs: listOf(record.lastConfigs ?? new Map()),
    })),
    brokerConfigsVersion: metadata.brokerConfigs.version,
    brokerConfigs: [...metadata.brokerConfigs.scopes].map(([scope, configs]) => ({ scope, configs: listOf(configs) })),
    groupConfigs: [...metadata.groupConfigs.records].map(([groupId, { version, configs }]) => ({
      groupId,
      version,
      configs: listOf(configs),
    })),
  }
}

const listOf = (configs: Topic['configs']) => [...configs].map(([name, value]) => ({ name, value }))
const mapOf = (configs: StateBody['topics'][number]['configs']) =>
  new Map(configs.map(({ name, value }) => [name, value]))

function checkLevel({ featureLevel }: Pick<State, 'featureLevel'>): void {
  if (featureLevel > newestFeatureLevel) throw tooNew(`the metadata is at feature level ${featureLevel}`)
}

function restore(state: Decoded): Metadata {
  checkLevel(state)
  const metadata = new Metadata()
  metadata.featureLevel = state.featureLevel
  metadata.applied = state.applied
  metadata.nextSegmentId = state.nextSegmentId
  metadata.nextProducerId = state.nextProducerId
  for (const { id, ...node } of state.nodes) metadata.nodes.set(id, node)
  for (const { id, incarnation } of state.removedNodes) metadata.removedNodes.set(id, incarnation)
  for (const { id, ...record } of state.peers) metadata.peers.set(id, record)
  for (const lost of state.lostDisks) metadata.lostDisks.add(lost)
  for (const id of state.departedNodes) metadata.departedNodes.add(id)
  metadata.retiredDisks = state.retiredDisks
  for (const journal of state.journals) metadata.journals.records.set(journal.id, journal)
  for (const { id, lastConfigs, ...record } of state.tables)
    metadata.tables.put(id, lastConfigs.length === 0 ? record : { ...record, lastConfigs: mapOf(lastConfigs) })
  for (const topic of state.topics) metadata.putTopic(topic)
  for (const row of state.outcomes) metadata.putOutcome(row.requestId, toOutcome(row))
  metadata.storeUrl = state.storeUrl
  metadata.era = state.era
  metadata.restoredFrom = state.restoredFrom
  metadata.isStateless = state.isStateless
  metadata.leaseLength = { ...state.leaseLength }
  for (const { key, applied } of state.condemned) metadata.condemn(key, applied)
  restoreSecurity(metadata.security, state)
  metadata.registry.load(state.registry)
  const scopes = new Map(state.brokerConfigs.map(({ scope, configs }) => [scope, mapOf(configs)]))
  metadata.brokerConfigs = { version: state.brokerConfigsVersion, scopes }
  for (const { groupId, version, configs } of state.groupConfigs) {
    metadata.groupConfigs.put(groupId, { version, configs: mapOf(configs) })
  }
  return metadata
}

function draftOfSecurity({ users, acls, quotas, tenants, readsJaasFile }: SecurityState) {
  const credentialsOf = ({ credentials }: User) =>
    [...mechanismsByNumber].flatMap(([mechanism, name]) => {
      const credential = credentials[name]
      return credential === undefined ? [] : [{ mechanism, ...credential }]
    })
  return {
    users: [...users].map(([name, user]) => ({
      name,
      isSuper: user.isSuper,
      credentials: credentialsOf(user),
      earlierPassword: user.earlierPassword === undefined ? 0 : mechanismNumbers[user.earlierPassword],
    })),
    readsJaasFile,
    acls: [...acls.all()],
    subnetAcls: [...acls.all()].flatMap((acl, at) => (acls.matchesSubnet(acl) ? at : [])),
    tenants: [...tenants.byName.values()].map(({ name, limits }) => ({ name, limits: listLimits(limits) })),
    quotas: [...quotas.values()].map(({ entity, limits }) => ({
      entity: [...entity].map(([type, name]) => ({ type, name })),
      limits: [...limits].map(([key, value]) => ({ key, value })),
    })),
  }
}

function restoreSecurity(
  security: SecurityState,
  { users, acls, subnetAcls, quotas, tenants, readsJaasFile }: State,
): void {
  if (readsJaasFile) security.putJaasFile()
  for (const { name, limits } of tenants) security.putTenant(name, withLimits({}, limits))
  for (const { name, isSuper, credentials, earlierPassword } of users) {
    const known = credentials.map(({ mechanism, ...credential }) => [mechanismsByNumber.get(mechanism), credential])
    security.putUser(name, {
      isSuper,
      credentials: Object.fromEntries(known),
      earlierPassword: mechanismsByNumber.get(earlierPassword),
    })
  }
  const matching = new Set(subnetAcls)
  for (const [at, acl] of acls.entries()) security.putAcl(acl, matching.has(at))
  for (const { entity, limits } of quotas) {
    security.putQuotas({
      entity: new Map(entity.map(({ type, name }) => [type as QuotaEntityType, name])),
      limits: new Map(limits.map(({ key, value }) => [key, value])),
    })
  }
}

/**
 * Restores a version 0 file. Each segment's only replica is on its writer, and is complete if the segment is sealed.
 */
function restoreOneNode(file: Body<typeof metadataFile>): Metadata {
  const nodes = new Map(file.nodes.map(node => [node.id, node]))
  const topics = file.topics.map(topic => ({
    ...topic,
    replication: replicationOf(1, mapOf(topic.configs)),
    partitions: topic.partitions.map(partition => ({
      ...partition,
      chain: partition.chain.map(segment => {
        const { writer, writerIncarnation, replicas } = singleReplicaPlacement(segment.writer, nodes)
        return { ...segment, writerIncarnation, replicas, complete: segment.end < 0 ? null : [writer] }
      }),
    })),
  }))
  const { nextSegmentId, nextProducerId, outcomes } = file
  const counters = { featureLevel: 1, applied: outcomes.length, nextSegmentId, nextProducerId }
  const store = {
    storeUrl: '',
    era: 0,
    isStateless: false,
    leaseLength: defaultLeaseLength,
    restoredFrom: 0 as SegmentId,
    condemned: [],
    users: [],
    acls: [],
    subnetAcls: [],
    readsJaasFile: false,
    quotas: [],
    tenants: [],
  }
  const members = {
    nodes: file.nodes,
    removedNodes: [],
    lostDisks: [],
    departedNodes: [],
    retiredDisks: 0,
    brokerConfigsVersion: 0,
    brokerConfigs: [],
    groupConfigs: [],
    registry: [],
    tables: [],
  }
  return restore({ ...counters, ...store, ...members, peers: [], journals: [], topics: topics.map(toTopic), outcomes })
}

function toTopic(row: StateBody['topics'][number]): Topic {
  const { partitions, ...rest } = row
  const topic = { ...rest, configs: mapOf(rest.configs) }
  return { ...topic, partitions: partitions.map(one => toPartition(one, wantedOf(topic, one.assignment))) }
}

function toPartition(row: StateBody['topics'][number]['partitions'][number], config: ReplicationConfig): Partition {
  const { version, nextEpoch, leaderEpoch, logStartOffset, assignment, movedFrom, cuts } = row
  const chain = row.chain.map(toSegment)
  const partition = { version, nextEpoch, leaderEpoch, logStartOffset, chain, config, assignment, movedFrom }
  const [numbering] = row.numberings
  const numbered = numbering === undefined ? partition : { ...partition, numbering }
  return cuts.length === 0 ? numbered : { ...numbered, cuts }
}

function toOutcome({ ok, value, error, message }: StateBody['outcomes'][number]): Outcome {
  return ok ? { ok, value } : { ok, error: error as Refusal, message }
}

function fromSegment(segment: Segment) {
  return {
    ...segment,
    end: segment.end ?? (-1 as Segment['base']),
    state: segmentStates.indexOf(segment.state),
    recoveryEpoch: segment.recoveryEpoch ?? -1,
  }
}

function toSegment(row: StateBody['topics'][number]['partitions'][number]['chain'][number]): Segment {
  // There may be very many segments, and listing the fields costs a fraction of what rest and spread syntax would.
  return {
    id: row.id,
    base: row.base,
    end: row.end < 0 ? null : row.end,
    state: segmentStates[row.state] ?? 'sealed',
    writer: row.writer,
    writerIncarnation: row.writerIncarnation,
    writeEpoch: row.writeEpoch,
    recoveryEpoch: row.recoveryEpoch < 0 ? null : row.recoveryEpoch,
    leaderEpoch: row.leaderEpoch,
    replicas: row.replicas,
    complete: row.complete,
    ackQuorum: row.ackQuorum,
    bytes: row.bytes,
    maxTimestamp: row.maxTimestamp,
    checksum: row.checksum,
    archive: row.archive,
    createdAtMs: row.createdAtMs,
    sealReason: row.sealReason,
    ...(row.journal === 0 ? null : { journal: row.journal }),
    ...(row.originId === 0 ? null : { originId: row.originId }),
    ...(row.cleanedTo < 0 ? null : { cleanedTo: row.cleanedTo }),
  }
}
