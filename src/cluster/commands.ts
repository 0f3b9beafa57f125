/**
 * The commands that change the metadata, as tables (docs/formats/metadata.md). A command is an envelope (type, version of the
 * body, request id, feature level) and a body. Time and chance are inputs: whoever proposes a command puts them in.
 *
 * Every program of a cluster must read a command alike, or the copies of the metadata part ways. So a command is only proposed
 * when the cluster has finalised the feature level that it belongs to; the level in the envelope is how a program judges even
 * a command that it does not know.
 */
import { TidelogError } from '../base/errors.ts'
import type { TopicId } from '../base/ids.ts'
import type { ChainCommand } from '../chain/events.ts'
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
  type Message,
  message,
  since,
  string,
  struct,
  type Table,
  tagged,
  uint32,
  until,
  uuid,
  withDefault,
} from '../wire/messages/schema.ts'
import { decodeRecord, encodeRecord, onDisk } from '../wire/on-disk.ts'
import {
  acl,
  archivedRange,
  assignments,
  diskId,
  nodeAddress,
  nodeId,
  nodeRole,
  offset,
  peerAddress,
  placement,
  quotaEntity,
  replica,
  replicationConfig,
  scramKeys,
  sealReason,
  segmentId,
  topicConfigs,
} from './record-tables.ts'

/** The first level that there was: commands belong to it where their row names no other. */
export const firstFeatureLevel = 1
/** Topics can grow. */
const growingTopics = 2
/** Copies of segments that were sealed before there were clusters, and copies on nodes that are named. */
export const namedCopies = 3
/** Partitions that are sent to certain nodes. */
const assignedReplicas = 4
/** Segments that lie in an object store, and objects that are to be deleted. */
export const archives = 5
/** Segments that were compacted under an id of their own, and transactions: programs before it know no marker from a record. */
export const compaction = 6
/** Users, rules and quotas. */
export const security = 7
/** Lives that go on from an older state without giving a leader epoch again. */
const lives = 8
/** Topics that leave the object store before retention has taken their segments. */
export const untiering = 9
/** Repairs by an operator or a node after a loss: segments that are given up, and a cluster that has lost its majority. */
export const repairs = 10
/** Dynamic broker configs. They came in the same release as repairs. */
export const dynamicConfigs = 10
/** Nodes that join, drain and leave. It came in the same release as repairs. */
export const elastic = 10
/** Topics that are acknowledged by the object store, and the metadata's log there. */
export const diskless = 11
/** Group configs, and the records of consumer, share and streams groups, which earlier programs would drop. */
export const queues = 12
/** A node takes forwarded requests (`broker/relay/`). It is enough that nodes register this level. */
export const forwarding = 13
/** Replicas that a disk brings back when it rejoins. */
export const rejoins = 13
/** A drain may leave fewer nodes than an internal topic has replicas: the controller then lowers its replication factor. */
export const shrinking = 13
export const offsetsTopicName = '__consumer_offsets'
/** No transaction begins before this topic is there. */
export const transactionTopicName = '__transaction_state'
/** The highest level of which this program knows every command. */
export const newestFeatureLevel = forwarding

/** What a program says that meets metadata of a newer one; `what` is its beginning. */
export function tooNew(what: string): TidelogError {
  const known = `this program knows feature levels up to ${newestFeatureLevel}`
  return new TidelogError(
    'FORMAT',
    `${what}, and ${known}: go on with the newer program, or restore a backup of the time before it`,
  )
}

const envelope = message({
  name: 'Command',
  ...onDisk,
  versions: [0, 0],
  /** The request id makes a retry after an unknown outcome harmless: it gets the outcome of the first. */
  body: {
    type: int8,
    version: int16,
    requestId: uuid,
    body: bytes,
    level: tagged(0, 0, int16, firstFeatureLevel),
    /** The proposer's `Metadata.applied` when it first asked; -1 where it cannot say. */
    seen: tagged(1, 0, int64, -1),
  },
})

/** A row of the table; `version` is that of the body, the older ones are still read. `level` is the feature level it needs. */
function row<const T extends Table>(type: number, name: string, body: T, version = 0, level = firstFeatureLevel) {
  return { type, level, table: message({ name, ...onDisk, versions: [0, version], body }) }
}

/** From `partition` on, `count` partitions. */
const placements = array(struct({ partition: int32, count: withDefault(int32, 1), next: placement }))

const partition = { topicId: uuid, partition: int32 }
/** `version` is the partition's that the proposer saw. */
const versioned = { ...partition, version: int64 }
/** Of a segment that is sealed: its first bytes to its last. */
const sealed = { end: offset, bytes: int64, maxTimestamp: int64, checksum: uint32 }

/** What surviving nodes hold of segments that have lost replicas. */
const remnants = array(struct({ segment: segmentId, end: offset, bytes: int64, nodes: array(nodeId) }))

/** What a node says when it starts: which incarnation it last confirmed, which it last tried, and which it wants. */
const boot = { nodeId, diskId, confirmed: int64, attempted: int64, incarnation: int64 }

/** Numbers are for ever. */
export const commandTables = {
  registerNode: row(
    1,
    'RegisterNode',
    {
      ...boot,
      rack: since(1, string, ''),
      addresses: since(1, array(nodeAddress), []),
      /** The life before this one ended in order. */
      wasClean: since(1, bool, false),
      /** The newest feature level that the node's program knows. */
      featureLevel: since(1, int16, firstFeatureLevel),
      /** It goes on in the open segments of which its disk has the only copy. */
      resumes: since(2, bool, false),
    },
    2,
  ),
  /** Creates a topic, and opens the first segment of each partition for which there is a placement. */
  createTopic: row(
    2,
    'CreateTopic',
    {
      topicId: uuid,
      name: string,
      writer: until(0, nodeId, -1 as never),
      partitions: int32,
      configs: topicConfigs,
      nowMs: int64,
      replication: since(1, replicationConfig, { replicas: 0, minInsync: 0, flush: 'sync', uncleanSeal: false }),
      placements: since(1, placements, []),
      assignments: essential(since(2, assignments, [])),
    },
    2,
  ),
  /** Frees the topic's name; its files go afterwards. */
  deleteTopic: row(3, 'DeleteTopic', { topicId: uuid }),
  /** The files of a deleted topic are gone. */
  purgeTopic: row(4, 'PurgeTopic', { topicId: uuid }),
  /** How a node by itself ended a segment before there were clusters; it is still read, and no longer written. */
  rollOneCopy: row(5, 'RollOneCopy', {
    ...versioned,
    end: offset,
    bytes: int64,
    maxTimestamp: int64,
    writer: nodeId,
    nowMs: int64,
  }),
  /** Moves the log start; sealed segments wholly below it are to be deleted. */
  advanceStart: row(6, 'AdvanceStart', { ...versioned, offset }),
  /** The files of the oldest segments, all to be deleted, are gone. */
  dropSegments: row(7, 'DropSegments', { ...versioned, through: segmentId }),
  /** Takes the next block of producer ids. */
  allocateProducerIds: row(8, 'AllocateProducerIds', { nodeId, count: int32 }),

  /** The writer ends its segment and opens the next. */
  sealAndOpen: row(9, 'SealAndOpen', {
    ...partition,
    segment: segmentId,
    epoch: int64,
    ...sealed,
    complete: array(nodeId),
    reason: sealReason,
    next: placement,
    nowMs: int64,
  }),
  /** From here on the segment's writer, and recoverers before this one, cannot seal it. */
  beginRecovery: row(10, 'BeginRecovery', { ...partition, segment: segmentId, epoch: int64, recoverer: nodeId }),
  /** The recoverer ends the segment of a writer that is gone, and opens the next. */
  completeRecovery: row(11, 'CompleteRecovery', {
    ...partition,
    segment: segmentId,
    epoch: int64,
    ...sealed,
    complete: array(replica),
    next: placement,
    nowMs: int64,
  }),
  /** A sealed segment has another complete copy. */
  addReplica: row(12, 'AddReplica', { ...partition, segment: segmentId, replica }),
  /** A copy is given up by its node, or lost. */
  removeReplica: row(13, 'RemoveReplica', { ...partition, segment: segmentId, nodeId }),
  /** A copy more than the topic wants is given up. */
  removeSurplus: row(14, 'RemoveSurplus', { ...versioned, segment: segmentId, nodeId }),
  /** Opens the first segment where none could be when the topic was made. */
  openFirst: row(15, 'OpenFirst', { ...versioned, next: placement, nowMs: int64 }),
  /** Compaction: one segment for a run of sealed ones. */
  replaceSealed: row(
    16,
    'ReplaceSealed',
    {
      ...versioned,
      old: array(segmentId),
      compacted: struct({
        bytes: int64,
        maxTimestamp: int64,
        checksum: uint32,
        replicas: array(replica),
        archive: essential(since(1, array(archivedRange), [])),
        /** One that `takeSegmentId` gave; 0: the next one. */
        id: essential(since(2, segmentId, 0 as never)),
      }),
    },
    2,
  ),
  /**
   * What the archive has of a segment: ranges from its base on, one behind the other, and never less than before. Version 0, which
   * allowed for gaps, was never proposed.
   */
  setArchived: row(17, 'SetArchived', { ...versioned, segment: segmentId, archive: array(archivedRange) }, 1, archives),

  /** A topic's configs, whole, and what they say about replication. */
  configureTopic: row(18, 'ConfigureTopic', {
    topicId: uuid,
    version: int64,
    configs: topicConfigs,
    replication: replicationConfig,
  }),
  /** A node's lease is over, or it has come back within the same life. */
  setNodeUp: row(19, 'SetNodeUp', { nodeId, incarnation: int64, isUp: bool }),
  /** A node leaves for good. */
  removeNode: row(20, 'RemoveNode', { nodeId, incarnation: int64 }),
  /** From here on commands of this level may come. */
  setFeatureLevel: row(21, 'SetFeatureLevel', { level: int16 }),
  /** A topic grows to `total` partitions; `version` is the topic's. */
  createPartitions: row(
    22,
    'CreatePartitions',
    {
      topicId: uuid,
      version: int64,
      total: int32,
      placements,
      nowMs: int64,
      assignments: essential(since(1, assignments, [])),
    },
    1,
    growingTopics,
  ),
  /** What a segment comes to that was sealed without its checksum. */
  setChecksum: row(23, 'SetChecksum', { ...partition, segment: segmentId, checksum: uint32 }, 0, namedCopies),
  /** Partitions are to have their copies on other nodes; those without nodes go back to where they are coming from. */
  assignReplicas: row(24, 'AssignReplicas', { topicId: uuid, version: int64, assignments }, 0, assignedReplicas),
  /** Local retention: no node has to keep a segment that is archived whole. */
  releaseCopies: row(25, 'ReleaseCopies', { ...versioned, segment: segmentId }, 0, archives),
  /** Condemned objects are deleted. */
  forgetObjects: row(26, 'ForgetObjects', { keys: array(string) }, 0, archives),
  /** Where the archive is, and which of the cluster's eras this is. `skippedIds` is what came before `beginLife`: it is still read. */
  setStore: row(27, 'SetStore', { url: string, era: int64, skippedIds: withDefault(int64, 0) }, 0, archives),
  /** Takes the next segment id, for files that are written before the chain has their segment. */
  takeSegmentId: row(28, 'TakeSegmentId', {}, 0, compaction),
  /**
   * Credentials come and go; a user is there as long as he has some. `isFirst`: only where that user is not there yet, and as a
   * super user.
   */
  changeUsers: row(
    29,
    'ChangeUsers',
    {
      removals: array(struct({ user: string, mechanism: int8 })),
      credentials: array(struct({ user: string, mechanism: int8, ...scramKeys })),
      isFirst: bool,
    },
    0,
    security,
  ),
  /** Rules go and come; the outcome is how many of these were there, and were not. */
  changeAcls: row(30, 'ChangeAcls', { removals: array(acl), additions: array(acl) }, 0, security),
  changeQuotas: row(
    31,
    'ChangeQuotas',
    { changes: array(struct({ entity: quotaEntity, key: string, value: float64, isRemoved: bool })) },
    0,
    security,
  ),
  /**
   * The cluster goes on from an older state (`lives.ts`): ids go on so much higher, and partitions have `leaderEpoch` at least. `from`: the
   * era that the proposer saw, so that of several nodes which begin one life the first does.
   */
  beginLife: row(32, 'BeginLife', { from: int64, era: int64, skippedIds: int64, leaderEpoch: int32 }, 0, lives),
  /** The archive has a sealed segment no more: nodes have copies enough. */
  forgetArchive: row(33, 'ForgetArchive', { ...versioned, segment: segmentId }, 0, untiering),
  /** An operator accepts the loss of sealed segments that have no replica left. */
  giveUpSegments: row(34, 'GiveUpSegments', { ...partition, segments: array(segmentId), areCorrupt: bool }, 0, repairs),
  /**
   * Raises the level although these nodes, which are down, do not know it. It is of the first level so that an older program stops at
   * it, and does not refuse what the others apply.
   */
  forceFeatureLevel: row(35, 'ForceFeatureLevel', { level: int16, passedOver: array(nodeId) }),
  /** The majority is lost for good (`losses.ts`). It raises the level to 10 itself, and is of the first level for the same reason. */
  recoverCluster: row(36, 'RecoverCluster', {
    survivors: array(replica),
    partitions: array(struct({ ...partition, remnants })),
    skippedIds: int64,
    leaderEpoch: int32,
    nowMs: int64,
  }),
  /** One partition goes on with what these nodes hold of it. */
  recoverPartition: row(
    37,
    'RecoverPartition',
    { ...versioned, survivors: array(nodeId), remnants, nowMs: int64 },
    0,
    repairs,
  ),
  /** A replica that counts as complete came out of a backup, and ends here. */
  shortenReplica: row(
    38,
    'ShortenReplica',
    { ...partition, segment: segmentId, replica, end: offset, bytes: int64 },
    0,
    repairs,
  ),
  /** A node has found its replica of a sealed segment corrupt: it stays a replica, and is not complete until `addReplica`. */
  markIncomplete: row(39, 'MarkIncomplete', { ...partition, segment: segmentId, replica }, 0, repairs),
  /** All dynamic broker configs of one scope: a node's id, or -1 for the cluster. `version` is that of all scopes together. */
  configureBrokers: row(
    40,
    'ConfigureBrokers',
    { scope: int32, version: int64, configs: topicConfigs },
    0,
    dynamicConfigs,
  ),
  /** Gives a joining node's disk its id: `wanted`, or a new one for -1. `known`: the addresses that the proposer has. */
  takeNodeId: row(41, 'TakeNodeId', { diskId, wanted: nodeId, known: array(peerAddress) }, 0, elastic),
  /** Where other nodes reach a node. */
  setPeerAddress: row(42, 'SetPeerAddress', { nodeId, incarnation: int64, host: string, port: int32 }, 0, elastic),
  /** A step of a node's departure (`departures.ts`). `state` is `active`, `draining`, `lost` or `removed`. */
  setNodeState: row(
    47,
    'SetNodeState',
    { nodeId, state: string, acceptsDataLoss: withDefault(bool, false), nowMs: withDefault(int64, 0) },
    0,
    elastic,
  ),
  /** `registerNode` for a node that is only a broker, or only stores. */
  registerWithRole: row(
    52,
    'RegisterWithRole',
    { ...boot, rack: string, addresses: array(nodeAddress), wasClean: bool, featureLevel: int16, role: nodeRole },
    0,
    elastic,
  ),
  /** What a takeover needs of a journal from now on (`journals.ts`); `version` is the journal's. The objects from `from` on are in `store`. */
  trimJournal: row(
    60,
    'TrimJournal',
    { journal: int64, version: int64, from: int64, shared: array(string), store: string },
    0,
    diskless,
  ),
  /** The journal's writer cannot go on with it. A journal is also closed when its node is down or registers again. */
  closeJournal: row(61, 'CloseJournal', { journal: int64 }, 0, diskless),
  /** What a takeover has found. `isCut`: records may be missing, and an operator has accepted that. `next` has one placement or none. */
  takeIn: row(
    62,
    'TakeIn',
    {
      journal: int64,
      segments: array(
        struct({
          ...partition,
          segment: segmentId,
          bytes: int64,
          maxTimestamp: int64,
          checksum: uint32,
          isCut: bool,
          archive: array(archivedRange),
          next: array(placement),
        }),
      ),
      nowMs: int64,
    },
    0,
    diskless,
  ),
  /**
   * One segment for a run of sealed ones in the object store (`rewrites.ts`). It lies in `archive`, or on `replicas` where the topic has left
   * the store. `cleanedTo` is -1 for a merge, which keeps every batch. `id`: one that `takeSegmentId` gave, or 0 for the next one.
   */
  rewriteSealed: row(
    75,
    'RewriteSealed',
    {
      ...versioned,
      old: array(segmentId),
      proposer: replica,
      id: segmentId,
      bytes: int64,
      maxTimestamp: int64,
      checksum: uint32,
      cleanedTo: offset,
      archive: array(archivedRange),
      replicas: array(replica),
    },
    0,
    diskless,
  ),
  /** No partition of the topic is assigned to nodes any more; `version` is the topic's. */
  unassignReplicas: row(76, 'UnassignReplicas', { topicId: uuid, version: int64 }, 0, elastic),
  /** All configs of one group; `version` is the group's. A group without configs gets none if `groupsMax` groups have some. */
  configureGroup: row(
    90,
    'ConfigureGroup',
    { groupId: string, version: int64, configs: topicConfigs, groupsMax: int32 },
    0,
    queues,
  ),
  /** A disk that has rejoined holds a segment up to `end`, and no other disk does. */
  takeBack: row(100, 'TakeBack', { ...partition, segment: segmentId, replica, end: offset, bytes: int64 }, 0, rejoins),
} as const

type Tables = typeof commandTables
export type CommandName = keyof Tables
/** What is proposed: a field that has a default may be left out. */
export type Command = { [Name in CommandName]: { readonly do: Name } & Draft<Tables[Name]['table']> }[CommandName]
export type CommandOf<Name extends CommandName> = Extract<Command, { readonly do: Name }>
/** What was read: every field is there. */
export type ReadCommand = { [Name in CommandName]: { readonly do: Name } & Body<Tables[Name]['table']> }[CommandName]

export interface DecodedCommand {
  readonly requestId: TopicId
  readonly seen: number
  readonly command: ReadCommand
}

/** A command that this program has no table for. */
export interface UnknownCommand {
  readonly requestId: TopicId
  readonly seen: number
  readonly unknownType: number
  readonly version: number
  readonly level: number
}

const namesByType = new Map<number, CommandName>(
  (Object.keys(commandTables) as CommandName[]).map(name => [commandTables[name].type, name]),
)

/** The feature level that a command needs: its row's, or a higher one for what only newer programs can read in it. */
export function levelOf(command: Command): number {
  if ('replication' in command && command.replication?.flush === 'store') return diskless
  if (isTieredTable(command)) return diskless
  if (hasAssignments(command)) return assignedReplicas
  if (hasOwnId(command) || beginsTransactions(command)) return compaction
  return isArchivedWhole(command) ? archives : commandTables[command.do].level
}

/** Older programs would replace uploaded segments with compacted ones that they never upload. */
function isTieredTable(command: Command): boolean {
  if (command.do !== 'createTopic' && command.do !== 'configureTopic') return false
  const configOf = (name: string) => command.configs?.find(one => one.name === name)?.value.toLowerCase() ?? ''
  return configOf('remote.storage.enable') === 'true' && configOf('cleanup.policy').includes('compact')
}

const hasAssignments = (command: Command) => 'assignments' in command && (command.assignments?.length ?? 0) > 0

const beginsTransactions = (command: Command) => command.do === 'createTopic' && command.name === transactionTopicName

const isArchivedWhole = (command: Command) =>
  command.do === 'replaceSealed' && (command.compacted?.archive?.length ?? 0) > 0

const hasOwnId = (command: Command) => command.do === 'replaceSealed' && (command.compacted?.id ?? 0) !== 0

/** The newest version, but for what older programs can read as it is: they are there until its level is finalised. */
function versionOf(command: Command): number {
  const newest = commandTables[command.do].table.versions[1]
  switch (command.do) {
    case 'createTopic':
    case 'createPartitions':
      return hasAssignments(command) ? newest : newest - 1
    case 'replaceSealed':
      return hasOwnId(command) ? newest : isArchivedWhole(command) ? newest - 1 : newest - 2
    default:
      return newest
  }
}

/** `seen` is the proposer's `Metadata.applied` when it first asked for this: the same in every retry. */
export function encodeCommand(command: Command, requestId: TopicId, seen = -1): Buffer {
  const { type, table } = commandTables[command.do]
  const version = versionOf(command)
  const body = encodeRecord(table as Message, command, version)
  return encodeRecord(envelope, { type, version, requestId, body, level: levelOf(command), seen })
}

/** Reads a command; throws a `ProtocolError` for what is none. */
export function decodeCommand(encoded: Buffer): DecodedCommand | UnknownCommand {
  const { type, version, requestId, body, level, seen } = decodeRecord(envelope, encoded)
  const name = namesByType.get(type)
  const table = name === undefined ? undefined : (commandTables[name].table as Message)
  if (name === undefined || table === undefined || version < 0 || version > table.versions[1]) {
    return { requestId, seen, unknownType: type, version, level }
  }
  const value = decodeRecord(table, body, version) as object
  return { requestId, seen, command: { do: name, ...value } as ReadCommand }
}

/** A command of the chain core, with the time of whoever proposes it. */
export function fromChain(command: ChainCommand, nowMs: number): Command {
  const { partition: id, ...rest } = command
  return { ...rest, topicId: id.topicId, partition: id.index, nowMs } as Command
}

export type { Outcome, Refusal } from './outcome.ts'
