/**
 * The cluster metadata: nodes, topics, and each partition's chain of segments. It is a pure state machine that turns a
 * command into an outcome, without clock, randomness or I/O. All nodes that have applied the same commands have the
 * same state, byte for byte.
 *
 * A command names the state for which it was proposed, and changes nothing in any other state. A retried command gets
 * its first outcome again while that outcome is remembered. A later retry is refused, because it might be applied twice
 * and, for example, add a replica that has since been deleted. To detect such a retry, each command states how much of
 * the log its proposer had applied at the first attempt. A registering node has applied none, so the node's metadata
 * keeps the id of its registration request instead.
 *
 * This file holds the state and keeps the derived data (checksum, loads, objects to delete) up to date. The commands
 * are implemented in `node-changes.ts`, `topic-changes.ts`, `chain-changes.ts`, `generations.ts`, `losses.ts`,
 * `broker-configs.ts`, `group-configs.ts`, `security-state.ts` and `schemas/stored-registry.ts`. They see the state
 * through `metadata-state.ts`, and never import this file.
 */

import { firstFeatureLevel, lastingTableRetention, tooNew } from '../base/feature-levels.ts'
import type { DiskId, NodeId, TopicId } from '../base/ids.ts'
import { unreachable } from '../base/invariant.ts'
import { numberingOf, withNumbersUpdated } from '../chain/numbering.ts'
import { type Partition, type PartitionId, type PartitionKey, partitionKey, type Replica } from '../chain/segment.ts'
import { wantedOf } from './assignment.ts'
import { configureBrokers, noBrokerConfigs } from './broker-configs.ts'
import { type Changed, changePartition, type PartitionChange, resumeAfterRestart } from './chain-changes.ts'
import { type Command, decodeCommand, levelOf } from './commands.ts'
import { withCutIfDue } from './cuts.ts'
import { setNodeState } from './departures.ts'
import { closeJournal, followJournals, takeIn, trimJournal } from './diskless-journal-changes.ts'
import { DisklessJournalRegistry } from './diskless-journals.ts'
import { beginGeneration, hasBegunSince, setStore } from './generations.ts'
import { StoredGroupConfigs } from './group-configs.ts'
import { giveUpObjects, recoverCluster, recoverPartition, restoreChain, takeBack } from './losses.ts'
import type { MetadataState } from './metadata-state.ts'
import { defaultLeaseLength, registerNode, setFeatureLevel, setLeaseLength, setNodeUp } from './node-changes.ts'
import { countPartition, type LoadByNode } from './node-load.ts'
import { done, type Outcome, type Refused, refused, tooOld } from './outcome.ts'
import { setPeerAddress, takeNodeId } from './peer-records.ts'
import { keepLongestReplica, removeNode, rollSingleReplica, shortenReplica } from './replayed-commands.ts'
import { rewriteSealed } from './rewrites.ts'
import { StoredRegistry } from './schemas/stored-registry.ts'
import type { RegistryCommand } from './schemas/types.ts'
import { SecurityState } from './security-state.ts'
import type { Node, NodeAddress, PeerRecord } from './state/nodes.ts'
import type { Topic } from './state/topics.ts'
import { MetadataChecksum } from './state-checksum.ts'
import { TableRecords } from './tables/records.ts'
import {
  assignReplicas,
  changeContext,
  configureTopic,
  createPartitions,
  createTopic,
  unassignReplicas,
} from './topic-changes.ts'
import { folderOfObjects, forgottenObjects, hasObjects } from './uploaded-segments.ts'

/**
 * A placeholder for the advertised host of nodes that all run on one machine. A client reaches them at the name or
 * address that it already uses for that machine.
 */
export const sameHost = ''

/**
 * The listener name under which a node registers its inter-node address. A node does so only if that host differs from
 * the one advertised to clients.
 */
export const peerListener = 'peer'

type Addressed = Pick<Node, 'addresses'>

const machineListener = 'machine'

/** A node registers `--machine` among its addresses, which needs no feature level (decision 117). */
export const machineEntry = (host: string): NodeAddress => ({ name: machineListener, host, port: 0 })

export const namedMachineOf = ({ addresses }: Addressed): string | undefined =>
  addresses.find(({ name }) => name === machineListener)?.host

/** Identifies a node's machine, by its name or else by its host. The nodes of one machine fail together. */
export const machineOf = (node: Addressed, nodes: Iterable<Addressed>): string =>
  namedMachineOf(node) ?? ownHostOf(node, nodes)

/**
 * The host that a node advertises. If several nodes advertise the same host and port, that is a load balancer, so the
 * inter-node host is used instead.
 */
function ownHostOf({ addresses }: Addressed, nodes: Iterable<Addressed>): string {
  const [first] = addresses
  const peer = addresses.find(({ name }) => name === peerListener)
  if (first === undefined || peer === undefined) return first?.host ?? sameHost
  const isSame = (other?: NodeAddress) =>
    other?.port === first.port && other.host.toLowerCase() === first.host.toLowerCase()
  return [...nodes].filter(other => isSame(other.addresses[0])).length > 1 ? peer.host : first.host
}

export const hasRacks = (nodes: Metadata['nodes']): boolean => [...nodes.values()].some(({ rack }) => rack !== '')

/**
 * The addresses of a node's client listeners. The text and HTTP listeners get the node's own host, even if its Kafka
 * listener advertises a load balancer.
 */
export function clientAddressesOf(node: Addressed, nodes: Iterable<Addressed>): NodeAddress[] {
  const host = ownHostOf(node, nodes)
  return node.addresses
    .filter(({ name }) => name !== peerListener && name !== machineListener)
    .map(address => (address.name === 'text' || address.name === 'http' ? { ...address, host } : address))
}

/** Resolves `sameHost` to `here`, the host at which the client reached this machine. */
export const hostSeen = ({ host }: NodeAddress, here: string) => (host === sameHost ? here : host)

/**
 * How many command outcomes are remembered to deduplicate retries. This covers a few seconds, unless thousands of
 * partitions fail over at once. A retry that arrives later is refused, and its proposer must make a new request.
 */
export const rememberedOutcomesMax = 1024

export class Metadata implements MetadataState {
  readonly nodes = new Map<NodeId, Node>()
  /**
   * Nodes that have left, each with its last incarnation. A node that reuses such an id must register with a higher
   * incarnation.
   */
  readonly removedNodes = new Map<NodeId, number>()
  /** Disks that the cluster has continued without. They may hold a divergent history, and may never join again. */
  readonly lostDisks = new Set<DiskId>()
  /** Assigned node ids and inter-node addresses (`peer-records.ts`). */
  readonly peers = new Map<NodeId, PeerRecord>()
  /** How many of `lostDisks` belong to nodes that an operator has removed or declared lost. */
  retiredDisks = 0
  /** The subset of `removedNodes` that an operator has removed. */
  readonly departedNodes = new Set<NodeId>()
  readonly topics = new Map<TopicId, Topic>()
  /** The ids of the topics that are not being deleted, by name. */
  readonly byName = new Map<string, TopicId>()
  readonly outcomes = new Map<TopicId, Outcome>()
  /**
   * Each node's count of open segments that it writes or has a replica of. Derived from the topics that are not being
   * deleted.
   */
  readonly loads: LoadByNode = new Map()
  /**
   * The keys or key prefixes in the object store that the metadata no longer refers to, kept until the objects are
   * deleted. The value is the `applied` count at which the key became unreferenced. While the object store is
   * unreachable, this grows with everything that retention deletes.
   */
  readonly condemned = new Map<string, number>()
  readonly journals = new DisklessJournalRegistry()
  /** The object store's URL, without credentials. Empty if the cluster never had one. */
  storeUrl = ''
  /** How often the cluster was restored from its object store or has continued from an older state. */
  era = 0
  /**
   * The first segment id that was free after the latest restore. Segments with lower ids were restored from the object
   * store.
   */
  restoredFrom = 0
  /**
   * Whether all nodes run with `--stateless`, so that all topics are diskless. No command sets it: it is set when such
   * a cluster is founded in, or restored from, the object store.
   */
  isStateless = false
  nextSegmentId = 1
  nextProducerId = 1
  featureLevel = firstFeatureLevel
  brokerConfigs = noBrokerConfigs
  leaseLength = defaultLeaseLength
  /** The number of commands applied so far, not counting retries. */
  applied = 0
  readonly #checksum = new MetadataChecksum()
  /** Users, ACLs, quotas and tenants. */
  readonly security = new SecurityState((entry, sign) => this.#checksum.secured(entry, sign))
  readonly groupConfigs = new StoredGroupConfigs((entry, sign) => this.#checksum.groupConfigured(entry, sign))
  readonly registry = new StoredRegistry((entry, sign) => this.#checksum.registryChanged(entry, sign))
  readonly tables = new TableRecords(this.security.tenants, (entry, sign) => this.#checksum.tableChanged(entry, sign))
  readonly #touched = new Map<PartitionKey, PartitionId>()
  #bareVersions = 0
  /** The command that is being applied. */
  #command: Command | null = null

  /**
   * Applies a command, unless it is a retry. `seen` is how many commands the proposing node had applied at its first
   * attempt, or -1.
   */
  apply(command: Command, requestId: TopicId, seen = -1): Outcome {
    const before = this.outcomes.get(requestId)
    if (before !== undefined) return before
    const refusal = this.#whyNotYet(levelOf(command)) ?? this.#whyTooOld(seen)
    this.#command = command
    const outcome = refusal ?? this.#perform(command, requestId)
    this.#command = null
    if (outcome.ok) followJournals(this)
    return this.#remember(requestId, outcome)
  }

  /**
   * Decodes and applies a command. Throws if the command's feature level is finalized but this release does not know
   * the command, because the node could only guess its effect.
   */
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

  /** The highest incarnation that the node is known to have had. 0 for a node that never registered. */
  recordedIncarnation(nodeId: NodeId): number {
    return this.nodes.get(nodeId)?.incarnation ?? this.removedNodes.get(nodeId) ?? 0
  }

  /** Returns null if the partition does not exist or its topic is being deleted. */
  partition(id: PartitionId): Partition | null {
    const topic = this.topics.get(id.topicId)
    return topic === undefined || topic.isDeleting ? null : (topic.partitions[id.index] ?? null)
  }

  /** The partitions of all topics that are not being deleted. */
  allPartitions(): PartitionId[] {
    const live = [...this.topics.values()].filter(topic => !topic.isDeleting)
    return live.flatMap(({ id, partitions }) => partitions.map((_, index) => ({ topicId: id, index })))
  }

  /** Returns the partitions that were changed or removed since the last call. After a restore, returns all of them. */
  takeTouched(): PartitionId[] {
    const touched = [...this.#touched.values()]
    this.#touched.clear()
    return touched
  }

  /**
   * A checksum of the whole state, equal for equal states. Its cost is proportional to the changes since the last call.
   */
  checksum(): number {
    return this.#checksum.of(this)
  }

  /** Like `checksum`, but spreads the initial computation over several calls, and returns null until that is done. */
  checksumIfQuick(): number | null {
    return this.#checksum.ifQuick(this)
  }

  /** Adds a new topic. */
  putTopic(topic: Topic): void {
    this.#setTopic(topic)
    if (!topic.isDeleting) this.byName.set(topic.name, topic.id)
    topic.partitions.forEach((partition, index) => {
      if (topic.isDeleting) this.#account({ topicId: topic.id, index }, null, partition)
      else this.#touch({ topicId: topic.id, index }, null, partition)
    })
  }

  /**
   * Remembers a command's outcome, for retries. A restore from a snapshot must add the outcomes in their original
   * order.
   */
  putOutcome(requestId: TopicId, outcome: Outcome): void {
    this.outcomes.set(requestId, outcome)
    this.#checksum.remembered(requestId, outcome)
  }

  /**
   * Lists an object for deletion. A key that is listed already keeps its earlier `applied` count. The object is deleted
   * only when every metadata snapshot in the object store has reached that count.
   */
  condemn(key: string, applied: number): void {
    if (this.condemned.has(key)) return
    this.condemned.set(key, applied)
    this.#checksum.condemned(key, applied, 1)
  }

  /**
   * Lets a restarted node resume the open segments of which it has the only replica. Handles all partitions in one
   * pass, because there may be tens of thousands.
   */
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

  /**
   * Changes a topic and its partitions. Each changed partition gets a new version, so commands proposed for it earlier
   * become stale.
   */
  setPartitions(topic: Topic, change: (partition: Partition, index: number) => Partition): void {
    const partitions = topic.partitions.map((before, index) => {
      const after = change(before, index)
      if (after === before) return before
      const changed = {
        ...this.#withEffects(before, after),
        version: before.version + 1,
        config: wantedOf(topic, after.assignment),
      }
      this.#touch({ topicId: topic.id, index }, before, changed)
      return changed
    })
    this.#setTopic({ ...topic, version: topic.version + 1, partitions })
    if (partitions.every((one, index) => one === topic.partitions[index])) this.#bareVersions++
  }

  /**
   * Counts the times that a topic got a new version although none of its partitions changed. Brokers must learn that
   * version too, or their changes of the topic would be refused as stale. Not stored.
   */
  get bareVersions(): number {
    return this.#bareVersions
  }

  /** Replaces the metadata of many partitions, copying each topic's metadata object only once. */
  putPartitions(changed: Iterable<{ readonly id: PartitionId; readonly partition: Partition }>): void {
    for (const [topicId, some] of Map.groupBy(changed, ({ id }) => id.topicId)) {
      const topic = this.topics.get(topicId) as Topic
      const partitions = [...topic.partitions]
      for (const { id, partition } of some) {
        const before = partitions[id.index] as Partition
        const after = { ...this.#withEffects(before, partition), version: before.version + 1 }
        partitions[id.index] = after
        this.#touch(id, before, after)
      }
      this.topics.set(topicId, { ...topic, partitions })
    }
  }

  /** Appends partitions to an existing topic. */
  addPartitions(topic: Topic, added: readonly Partition[]): void {
    this.#setTopic({ ...topic, version: topic.version + 1, partitions: [...topic.partitions, ...added] })
    added.forEach((partition, i) => {
      this.#touch({ topicId: topic.id, index: topic.partitions.length + i }, null, partition)
    })
  }

  /** Applies `change` to the partitions of all topics that are not being deleted. */
  changeAllPartitions(change: (partition: Partition, id: PartitionId) => Partition): void {
    for (const topic of this.topics.values()) {
      if (!topic.isDeleting) this.setPartitions(topic, (one, index) => change(one, { topicId: topic.id, index }))
    }
  }

  /**
   * Refuses a command whose feature level the cluster has not finalized. Releases that know the command thus reach the
   * same outcome as those that do not.
   */
  #whyNotYet(level: number): Refused | null {
    if (level <= this.featureLevel) return null
    return refused('FEATURE', `feature level ${level} is not finalised; the cluster is at ${this.featureLevel}`)
  }

  /** Refuses a command that may have been applied before and whose outcome may have been forgotten since. */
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
      case 'setLeaseLength':
        return setLeaseLength(this, command)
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
      case 'numberSegments':
        return this.#numberSegments(command.topicId)
      case 'purgeTopic':
        return this.#purgeTopic(command.topicId)
      case 'rollOneCopy':
        return this.#change(command, partition =>
          rollSingleReplica(partition, command, changeContext(this, command.nowMs)),
        )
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
      case 'mergeSealed':
        return this.#change(command, partition => rewriteSealed(this, partition, command))
      case 'giveUpObjects':
        return this.#change(command, partition => giveUpObjects(partition, command))
      case 'shortenReplica':
        return this.#change(command, partition => shortenReplica(this, partition, command))
      case 'keepLongestReplica':
        return this.#change(command, partition => keepLongestReplica(this, partition, command))
      case 'restoreChain':
        return this.#change(command, partition => restoreChain(this, partition, command))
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
        return beginGeneration(this, command)
      case 'configureBrokers':
        return configureBrokers(this, command)
      case 'configureGroup':
        return this.groupConfigs.configure(command, this.applied + 1)
      case 'changeUsers':
      case 'changeAcls':
      case 'changeQuotas':
      case 'changeTenant':
        return this.security.change(command, this.featureLevel)
      case 'changeTable': {
        const why = this.tables.change(command, this.topics.get(command.topicId))
        return why === null ? done() : refused('INVALID', why)
      }
      case 'registerSchema':
      case 'deleteSchemas':
      case 'configureSubject':
        return this.#changeRegistry(command)
      default:
        return unreachable(command)
    }
  }

  #changeRegistry(command: RegistryCommand): Outcome {
    const { registry, nextSegmentId } = this
    const isNewGeneration = hasBegunSince(registry.segmentMark, this)
    const restarts = [...this.nodes.values()].reduce((sum, { incarnation }) => sum + Math.max(incarnation - 1, 0), 0)
    const result = registry.apply(command, { number: this.applied + 1, nextSegmentId, restarts, isNewGeneration })
    return typeof result === 'number' ? done(result) : refused('STALE', result)
  }

  #deleteTopic(id: TopicId): Outcome {
    const topic = this.topics.get(id)
    if (topic === undefined || topic.isDeleting) return refused('UNKNOWN', 'there is no such topic')
    if (this.featureLevel >= lastingTableRetention) this.tables.keepRetention(topic)
    this.#setTopic({ ...topic, isDeleting: true })
    this.byName.delete(topic.name)
    topic.partitions.forEach((partition, index) => {
      this.#count(id, partition, -1)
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
      const after = this.#withEffects(partition, changed.partition)
      // Bypass `#setTopic`, because only the partition's part of the checksum changes.
      this.topics.set(topic.id, { ...topic, partitions: topic.partitions.with(ref.partition, after) })
      this.#touch({ topicId: topic.id, index: ref.partition }, partition, after)
    }
    return done(changed.value)
  }

  #withEffects(before: Partition, after: Partition): Partition {
    return withNumbersUpdated(before, withCutIfDue(this, this.#command, before, after))
  }

  #numberSegments(topicId: TopicId): Outcome {
    const topic = this.topics.get(topicId)
    if (topic === undefined || topic.isDeleting) return refused('UNKNOWN', 'there is no such topic')
    const unnumbered = [...topic.partitions.entries()].filter(([, { numbering }]) => numbering === undefined)
    this.putPartitions(
      unnumbered.map(([index, one]) => ({
        id: { topicId, index },
        partition: { ...one, numbering: numberingOf(one) },
      })),
    )
    return done()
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
    this.tables.follow(topic)
  }

  #touch(id: PartitionId, before: Partition | null, after: Partition | null): void {
    this.#count(id.topicId, before, -1)
    this.#count(id.topicId, after, 1)
    this.#account(id, before, after)
  }

  #count(topicId: TopicId, partition: Partition | null, sign: 1 | -1): void {
    if (partition === null) return
    countPartition(this.loads, partition, sign)
    const { name } = this.topics.get(topicId) as Topic
    this.security.tenants.count(name, { partitions: sign, bytes: sign * sealedBytesOf(partition) })
  }

  #account(id: PartitionId, before: Partition | null, after: Partition | null): void {
    this.#checksum.partitionChanged(id, after)
    this.journals.partitionChanged(id, before, after)
    if (before !== null) this.#condemnForgotten(id, before, after)
    this.#touched.set(partitionKey(id), id)
  }

  /**
   * Lists for deletion the objects that a partition's segments no longer refer to. Every change that drops an uploaded
   * range must pass through here, or its object would never be deleted.
   */
  #condemnForgotten(id: PartitionId, before: Partition, after: Partition | null): void {
    const isWhole = after === null && hasObjects(before)
    const keys = after === null ? (isWhole ? [folderOfObjects(id)] : []) : forgottenObjects(id, before, after)
    // `applied` does not include the current command yet.
    for (const key of keys) this.condemn(key, this.applied + 1)
  }
}

/**
 * The newest sealed segment can stay in the chain below the log start until the next one is sealed. It must not count,
 * because a tenant that is at its limit cannot fill the next one.
 */
function sealedBytesOf({ chain, logStartOffset }: Partition): number {
  let total = 0
  for (const { state, end, bytes } of chain) if (state === 'sealed' && (end ?? 0) > logStartOffset) total += bytes
  return total
}

interface PartitionRef {
  readonly topicId: TopicId
  readonly partition: number
}
