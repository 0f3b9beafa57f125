/**
 * The metadata of a cluster: nodes, topics, and each partition's chain of segments. A pure state machine: commands in, an
 * outcome out; no clock, no chance, no I/O. Every copy of it that has applied the same commands is the same, byte for byte.
 *
 * A command says for which state it was made and changes nothing in another. One that was applied before gets its first
 * outcome again as long as that is remembered. After that it is refused, since its proposer says how much of the log it had
 * seen when it first asked: what is older than the memory may have been applied. (A copy that was made, given up and made
 * known again by a late retry would be one that nobody has.) A node that registers has seen nothing; its record keeps the
 * request that made it.
 *
 * This file holds the state and keeps what follows from it (checksum, loads, condemned objects) in step. What a command means is in
 * `node-changes.ts`, `topic-changes.ts`, `chain-changes.ts`, `lives.ts`, `losses.ts`, `broker-configs.ts`, `group-configs.ts`
 * and `security-state.ts`.
 */

import type { DiskId, NodeId, TopicId } from '../base/ids.ts'
import { unreachable } from '../base/invariant.ts'
import {
  type Partition,
  type PartitionId,
  type PartitionKey,
  partitionKey,
  type Replica,
  type ReplicationConfig,
} from '../chain/segment.ts'
import { folderOfObjects, forgottenObjects, hasObjects } from './archived-segments.ts'
import { wantedOf } from './assignment.ts'
import { configureBrokers, noBrokerConfigs } from './broker-configs.ts'
import {
  type Changed,
  changePartition,
  type PartitionChange,
  type RegisteredNode,
  resumeAfterRestart,
} from './chain-changes.ts'
import { type Command, decodeCommand, firstFeatureLevel, levelOf, tooNew } from './commands.ts'
import { setNodeState } from './departures.ts'
import { StoredGroupConfigs } from './group-configs.ts'
import { closeJournal, followJournals, takeIn, trimJournal } from './journal-changes.ts'
import { Journals } from './journals.ts'
import { beginLife, setStore } from './lives.ts'
import { recoverCluster, recoverPartition, shortenReplica, takeBack } from './losses.ts'
import { registerNode, removeNode, setFeatureLevel, setNodeUp } from './node-changes.ts'
import { countPartition, type LoadByNode } from './node-load.ts'
import { rollOneCopy } from './one-copy.ts'
import { done, type Outcome, type Refused, refused, tooOld } from './outcome.ts'
import { type PeerRecord, setPeerAddress, takeNodeId } from './peer-records.ts'
import type { NodeRole } from './record-tables.ts'
import { rewriteSealed } from './rewrites.ts'
import { SecurityState } from './security-state.ts'
import { StateChecksum } from './state-checksum.ts'
import {
  assignReplicas,
  changeContext,
  configureTopic,
  createPartitions,
  createTopic,
  unassignReplicas,
} from './topic-changes.ts'

export interface Topic {
  readonly id: TopicId
  readonly name: string
  /** Rises with every change of its configs, of its number of partitions and of where they are to be. */
  readonly version: number
  readonly configs: ReadonlyMap<string, string>
  readonly replication: ReplicationConfig
  readonly partitions: readonly Partition[]
  /** Its name is free again; its files are being removed. */
  readonly isDeleting: boolean
}

export interface NodeAddress {
  /** Of the listener. */
  readonly name: string
  /** Or `sameHost`. */
  readonly host: string
  readonly port: number
}

/** Nodes that share a machine are reached by whatever name or address a client has for it. */
export const sameHost = ''

/** The name of a node's inter-node address. It is registered only where its host is not the advertised one. */
export const peerListener = 'peer'

type Addressed = Pick<Node, 'addresses'>

/**
 * Nodes that clients reach at the same host share a machine, and are lost together. An address that several of `nodes` advertise is a load
 * balancer's, so the inter-node host counts there.
 */
export function machineOf({ addresses }: Addressed, nodes: Iterable<Addressed>): string {
  const [first] = addresses
  const peer = addresses.find(({ name }) => name === peerListener)
  if (first === undefined || peer === undefined) return first?.host ?? sameHost
  const isSame = (other?: NodeAddress) =>
    other?.port === first.port && other.host.toLowerCase() === first.host.toLowerCase()
  return [...nodes].filter(other => isSame(other.addresses[0])).length > 1 ? peer.host : first.host
}

/** A node's listeners for clients. Its text and HTTP ports are at a host that reaches this node and no other. */
export function clientAddressesOf(node: Addressed, nodes: Iterable<Addressed>): NodeAddress[] {
  const host = machineOf(node, nodes)
  return node.addresses
    .filter(({ name }) => name !== peerListener)
    .map(address => (address.name === 'text' || address.name === 'http' ? { ...address, host } : address))
}

/** `here`: how whoever asks has come to this machine. */
export const hostSeen = ({ host }: NodeAddress, here: string) => (host === sameHost ? here : host)

/** A draining node hands over its work and gets no new work. A lost node's disk is gone for good. */
export type NodeState = 'active' | 'draining' | 'lost'

export interface Node extends RegisteredNode {
  /** Always `active` below feature level 10. */
  readonly state: NodeState
  /** Always `both` below feature level 10. It changes only when the node registers. */
  readonly role?: NodeRole
  readonly diskId: DiskId
  readonly incarnation: number
  /** Its lease is not known to be over. */
  readonly isUp: boolean
  /** Empty where none was given. */
  readonly rack: string
  readonly addresses: readonly NodeAddress[]
  /** Its life before this one ended in order. */
  readonly wasClean: boolean
  readonly featureLevel: number
  /** The request that registered this incarnation. */
  readonly registeredBy: TopicId
}

/**
 * Outcomes remembered for retries: those of a few seconds, unless thousands of partitions fail over at once; then what comes
 * later is refused, and asked for anew.
 */
export const rememberedOutcomesMax = 1024

export class Metadata {
  readonly nodes = new Map<NodeId, Node>()
  /** Nodes that left for good, with their last incarnation: whoever gets such an id is later than that. */
  readonly removedNodes = new Map<NodeId, number>()
  /** Disks that the cluster went on without: they may hold another history, and never take part again. */
  readonly lostDisks = new Set<DiskId>()
  /** Given ids and inter-node addresses (`peer-records.ts`). */
  readonly peers = new Map<NodeId, PeerRecord>()
  /** How many of them an operator has retired with their nodes. */
  retiredDisks = 0
  /** Of the removed nodes, those that an operator has removed. */
  readonly departedNodes = new Set<NodeId>()
  readonly topics = new Map<TopicId, Topic>()
  /** Topics that are not being deleted. */
  readonly byName = new Map<string, TopicId>()
  readonly outcomes = new Map<TopicId, Outcome>()
  /** Follows from the partitions of topics that are not deleted. */
  readonly loads: LoadByNode = new Map()
  /**
   * Objects that no record names any more, or folders of them, until they are deleted; each with the first `applied` of which that is
   * true. As many as retention passes while the store is away.
   */
  readonly condemned = new Map<string, number>()
  readonly journals = new Journals()
  /** Of the object store, without secrets; empty where there never was one. */
  storeUrl = ''
  /** How often the cluster was restored from its store, or has gone on from an older state. */
  era = 0
  /** The first segment id that was free after the latest restore: what has a lower one came out of the store. */
  restoredFrom = 0
  /** All nodes run with `--stateless`, and all topics are diskless. Only a restore sets it. */
  isStateless = false
  nextSegmentId = 1
  nextProducerId = 1
  featureLevel = firstFeatureLevel
  brokerConfigs = noBrokerConfigs
  /** Commands applied so far, repetitions not counted. */
  applied = 0
  readonly #checksum = new StateChecksum()
  /** Users, rules and quotas. */
  readonly security = new SecurityState((entry, sign) => this.#checksum.secured(entry, sign))
  readonly groupConfigs = new StoredGroupConfigs((entry, sign) => this.#checksum.groupConfigured(entry, sign))
  readonly #touched = new Map<PartitionKey, PartitionId>()

  /** `seen`: how many commands the proposer had applied when it first asked for this one, or -1. */
  apply(command: Command, requestId: TopicId, seen = -1): Outcome {
    const before = this.outcomes.get(requestId)
    if (before !== undefined) return before
    const refusal = this.#whyNotYet(levelOf(command)) ?? this.#whyTooOld(seen)
    const outcome = refusal ?? this.#perform(command, requestId)
    if (outcome.ok) followJournals(this)
    return this.#remember(requestId, outcome)
  }

  /** Reads a command and applies it; throws an error with a sentence where going on would mean to guess. */
  applyEncoded(encoded: Buffer): Outcome {
    const decoded = decodeCommand(encoded)
    if ('command' in decoded) return this.apply(decoded.command, decoded.requestId, decoded.seen)
    const { requestId, unknownType, version, level } = decoded
    const refusal = this.#whyNotYet(level)
    if (refusal === null) {
      throw tooNew(`the metadata has a command of type ${unknownType}, version ${version}`)
    }
    return this.outcomes.get(requestId) ?? this.#remember(requestId, refusal)
  }

  topicNamed(name: string): Topic | undefined {
    const id = this.byName.get(name)
    return id === undefined ? undefined : this.topics.get(id)
  }

  /** The highest that a node is known to have had; 0 for one that never was. */
  recordedIncarnation(nodeId: NodeId): number {
    return this.nodes.get(nodeId)?.incarnation ?? this.removedNodes.get(nodeId) ?? 0
  }

  /** Null when there is none, or its topic is deleted. */
  partition(id: PartitionId): Partition | null {
    const topic = this.topics.get(id.topicId)
    return topic === undefined || topic.isDeleting ? null : (topic.partitions[id.index] ?? null)
  }

  /** Those of topics that are not deleted. */
  allPartitions(): PartitionId[] {
    const live = [...this.topics.values()].filter(topic => !topic.isDeleting)
    return live.flatMap(({ id, partitions }) => partitions.map((_, index) => ({ topicId: id, index })))
  }

  /** The partitions that have changed, or gone, since the last call; after a restore, all. */
  takeTouched(): PartitionId[] {
    const touched = [...this.#touched.values()]
    this.#touched.clear()
    return touched
  }

  /** Of the whole state; equal for equal states. It costs as much as has changed since the last call. */
  checksum(): number {
    return this.#checksum.of(this)
  }

  /** The same where it costs no more than what has changed; null the first few times after a large state was restored. */
  checksumIfQuick(): number | null {
    return this.#checksum.ifQuick(this)
  }

  /** Puts in a topic that was not there. */
  putTopic(topic: Topic): void {
    this.#setTopic(topic)
    if (!topic.isDeleting) this.byName.set(topic.name, topic.id)
    topic.partitions.forEach((partition, index) => {
      if (topic.isDeleting) this.#account({ topicId: topic.id, index }, null, partition)
      else this.#touch({ topicId: topic.id, index }, null, partition)
    })
  }

  /** For a restore: the outcomes in their order. */
  putOutcome(requestId: TopicId, outcome: Outcome): void {
    this.outcomes.set(requestId, outcome)
    this.#checksum.remembered(requestId, outcome)
  }

  /** Each object once: whoever deletes it looks for it in older copies of the metadata. */
  condemn(key: string, applied: number): void {
    if (this.condemned.has(key)) return
    this.condemned.set(key, applied)
    this.#checksum.condemned(key, applied, 1)
  }

  /** In all partitions at once: a node may have the only copy of tens of thousands. */
  resumeSegments(node: Replica): void {
    for (const topic of this.topics.values()) {
      if (topic.isDeleting) continue
      const partitions = topic.partitions.map(partition => resumeAfterRestart(partition, node))
      let isChanged = false
      partitions.forEach((partition, index) => {
        const before = topic.partitions[index] as Partition
        if (partition === before) return
        isChanged = true
        this.#account({ topicId: topic.id, index }, before, partition)
      })
      if (isChanged) this.topics.set(topic.id, { ...topic, partitions })
    }
  }

  /** What was proposed for a partition before it changes with its topic is stale. */
  setPartitions(topic: Topic, change: (partition: Partition, index: number) => Partition): void {
    const partitions = topic.partitions.map((before, index) => {
      const after = change(before, index)
      if (after === before) return before
      const changed = { ...after, version: before.version + 1, config: wantedOf(topic, after.assignment) }
      this.#touch({ topicId: topic.id, index }, before, changed)
      return changed
    })
    this.#setTopic({ ...topic, version: topic.version + 1, partitions })
  }

  /** New records of many partitions, at the cost of one change of each topic. */
  putPartitions(changed: Iterable<{ readonly id: PartitionId; readonly partition: Partition }>): void {
    for (const [topicId, some] of Map.groupBy(changed, ({ id }) => id.topicId)) {
      const topic = this.topics.get(topicId) as Topic
      const partitions = [...topic.partitions]
      for (const { id, partition } of some) {
        const before = partitions[id.index] as Partition
        const after = { ...partition, version: before.version + 1 }
        partitions[id.index] = after
        this.#touch(id, before, after)
      }
      this.topics.set(topicId, { ...topic, partitions })
    }
  }

  /** Appends partitions to a topic that is there. */
  addPartitions(topic: Topic, added: readonly Partition[]): void {
    this.#setTopic({ ...topic, version: topic.version + 1, partitions: [...topic.partitions, ...added] })
    added.forEach((partition, i) => {
      this.#touch({ topicId: topic.id, index: topic.partitions.length + i }, null, partition)
    })
  }

  /** Of all topics that are not deleted. */
  changeAllPartitions(change: (partition: Partition, id: PartitionId) => Partition): void {
    for (const topic of this.topics.values()) {
      if (!topic.isDeleting) this.setPartitions(topic, (one, index) => change(one, { topicId: topic.id, index }))
    }
  }

  /** Programs that know a command refuse it like those that do not, as long as the cluster has not agreed on its level. */
  #whyNotYet(level: number): Refused | null {
    if (level <= this.featureLevel) return null
    return refused('FEATURE', `feature level ${level} is not finalised; the cluster is at ${this.featureLevel}`)
  }

  /** It may have been applied, and its outcome forgotten since: then nobody knows any more. */
  #whyTooOld(seen: number): Refused | null {
    const isTooOld = seen >= 0 && this.applied - seen > rememberedOutcomesMax
    return isTooOld ? tooOld : null
  }

  #remember(requestId: TopicId, outcome: Outcome): Outcome {
    this.applied++
    this.putOutcome(requestId, outcome)
    if (this.outcomes.size > rememberedOutcomesMax) {
      const [oldest, forgotten] = this.outcomes.entries().next().value as [TopicId, Outcome]
      this.outcomes.delete(oldest)
      this.#checksum.forgotten(oldest, forgotten)
    }
    return outcome
  }

  #perform(command: Command, requestId: TopicId): Outcome {
    switch (command.do) {
      case 'registerNode':
      case 'registerWithRole':
        return registerNode(this, command, requestId)
      case 'setNodeUp':
        return setNodeUp(this, command)
      case 'takeNodeId':
        return takeNodeId(this, command)
      case 'setPeerAddress':
        return setPeerAddress(this, command)
      case 'removeNode':
        return removeNode(this, command)
      case 'setNodeState':
        return setNodeState(this, command)
      case 'createTopic':
        return createTopic(this, command)
      case 'createPartitions':
        return createPartitions(this, command)
      case 'configureTopic':
        return configureTopic(this, command)
      case 'assignReplicas':
        return assignReplicas(this, command)
      case 'unassignReplicas':
        return unassignReplicas(this, command)
      case 'deleteTopic':
        return this.#deleteTopic(command.topicId)
      case 'purgeTopic':
        return this.#purgeTopic(command.topicId)
      case 'rollOneCopy':
        return this.#change(command, partition => rollOneCopy(partition, command, changeContext(this, command.nowMs)))
      case 'openFirst':
      case 'sealAndOpen':
      case 'completeRecovery':
        return this.#changePartition(command, command, command.nowMs)
      case 'beginRecovery':
      case 'addReplica':
      case 'markIncomplete':
      case 'setChecksum':
      case 'removeReplica':
      case 'removeSurplus':
      case 'replaceSealed':
      case 'setArchived':
      case 'releaseCopies':
      case 'forgetArchive':
      case 'giveUpSegments':
      case 'advanceStart':
      case 'dropSegments':
        return this.#changePartition(command, command, 0)
      case 'allocateProducerIds':
        return this.#allocateProducerIds(command.count)
      case 'takeSegmentId':
        return done(this.nextSegmentId++)
      case 'setFeatureLevel':
        return setFeatureLevel(this, command.level)
      case 'forceFeatureLevel':
        return setFeatureLevel(this, command.level, command.passedOver)
      case 'recoverCluster':
        return recoverCluster(this, command)
      case 'recoverPartition':
        return this.#change(command, partition => recoverPartition(this, partition, command))
      case 'rewriteSealed':
        return this.#change(command, partition => rewriteSealed(this, partition, command))
      case 'shortenReplica':
        return this.#change(command, partition => shortenReplica(this, partition, command))
      case 'takeBack':
        return this.#change(command, partition => takeBack(this, partition, command))
      case 'forgetObjects':
        return this.#forgetObjects(command.keys)
      case 'trimJournal':
        return trimJournal(this, command)
      case 'closeJournal':
        return closeJournal(this, command.journal)
      case 'takeIn':
        return takeIn(this, command)
      case 'setStore':
        return setStore(this, command)
      case 'beginLife':
        return beginLife(this, command)
      case 'configureBrokers':
        return configureBrokers(this, command)
      case 'configureGroup':
        return this.groupConfigs.configure(command, this.applied + 1)
      case 'changeUsers':
      case 'changeAcls':
      case 'changeQuotas':
        return this.security.change(command)
      default:
        return unreachable(command)
    }
  }

  #deleteTopic(id: TopicId): Outcome {
    const topic = this.topics.get(id)
    if (topic === undefined || topic.isDeleting) return refused('UNKNOWN', 'there is no such topic')
    this.#setTopic({ ...topic, isDeleting: true })
    this.byName.delete(topic.name)
    topic.partitions.forEach((partition, index) => {
      countPartition(this.loads, partition, -1)
      this.#account({ topicId: id, index }, partition, partition)
    })
    return done()
  }

  #purgeTopic(id: TopicId): Outcome {
    const topic = this.topics.get(id)
    if (topic?.isDeleting !== true) return refused('UNKNOWN', 'only a deleted topic is purged')
    this.#checksum.topicChanged(topic.id, topic)
    this.topics.delete(id)
    topic.partitions.forEach((partition, index) => {
      this.#account({ topicId: id, index }, partition, null)
    })
    return done()
  }

  #changePartition(ref: PartitionRef, change: PartitionChange, nowMs: number): Outcome {
    return this.#change(ref, partition => changePartition(partition, change, changeContext(this, nowMs)))
  }

  #change(ref: PartitionRef, change: (partition: Partition) => Changed | Refused): Outcome {
    const topic = this.topics.get(ref.topicId)
    const partition = topic?.partitions[ref.partition]
    if (topic === undefined || partition === undefined || topic.isDeleting)
      return refused('UNKNOWN', 'there is no such partition')
    const changed = change(partition)
    if (!changed.ok) return changed
    if (changed.takesSegmentId) this.nextSegmentId++
    if (changed.partition !== partition) {
      // Not through #setTopic: only the partition's part of the checksum changes.
      this.topics.set(topic.id, { ...topic, partitions: topic.partitions.with(ref.partition, changed.partition) })
      this.#touch({ topicId: topic.id, index: ref.partition }, partition, changed.partition)
    }
    return done(changed.value)
  }

  #allocateProducerIds(count: number): Outcome {
    if (count < 1) return refused('INVALID', 'a block has at least one id')
    const first = this.nextProducerId
    this.nextProducerId += count
    return done(first)
  }

  #forgetObjects(keys: readonly string[]): Outcome {
    for (const key of keys) {
      const applied = this.condemned.get(key)
      if (applied === undefined) continue
      this.condemned.delete(key)
      this.#checksum.condemned(key, applied, -1)
    }
    return done()
  }

  #setTopic(topic: Topic): void {
    this.#checksum.topicChanged(topic.id, this.topics.get(topic.id) ?? null)
    this.topics.set(topic.id, topic)
  }

  #touch(id: PartitionId, before: Partition | null, after: Partition | null): void {
    countPartition(this.loads, before, -1)
    countPartition(this.loads, after, 1)
    this.#account(id, before, after)
  }

  #account(id: PartitionId, before: Partition | null, after: Partition | null): void {
    this.#checksum.partitionChanged(id, after)
    this.journals.partitionChanged(id, before, after)
    if (before !== null) this.#condemnForgotten(id, before, after)
    this.#touched.set(partitionKey(id), id)
  }

  /** Whatever forgets a range puts its object here, or else nobody would ever delete it. */
  #condemnForgotten(id: PartitionId, before: Partition, after: Partition | null): void {
    const isWhole = after === null && hasObjects(before)
    const keys = after === null ? (isWhole ? [folderOfObjects(id)] : []) : forgottenObjects(id, before, after)
    // This command is counted when it is done.
    for (const key of keys) this.condemn(key, this.applied + 1)
  }
}

interface PartitionRef {
  readonly topicId: TopicId
  readonly partition: number
}
