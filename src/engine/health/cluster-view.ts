/**
 * Builds a readable view of the cluster: its nodes, the leaders, and which partitions lack replicas and why. The view
 * reflects only what the responding node knows. A node that is partitioned from the quorum reports that, and warns that
 * the view may be stale.
 *
 * "Healthy" is a guarantee: any one node can then be lost, with its disk, and no topic with several replicas loses a
 * record.
 */

import { bytesText } from '../../base/bytes-text.ts'
import type { NodeId } from '../../base/ids.ts'
import { ackQuorumOf, partitionKey } from '../../chain/segment.ts'
import { hasBrokerRole, hasStorageRole } from '../../cluster/eligibility.ts'
import type { UnreadableRange } from '../../cluster/redundancy.ts'
import { type Members, minInsyncOf, unmetMinInsync } from '../../config/min-insync.ts'
import {
  type ClusterNote,
  type ClusterProblem,
  type ClusterStatus,
  gravestFirst,
  metadataBehind,
  namesText,
  nodesText,
  statusOf,
  withPlaces,
} from '../../wire/internal/cluster-findings.ts'
import { type Drain, drainText } from '../api/departures.ts'
import type { CorruptionReport, CorruptSegment } from '../api/services.ts'
import type { ClusterNode, PartitionApi, Storage, Topic } from '../api/storage.ts'
import { assignmentNotes } from './assignment-notes.ts'
import { corruptionProblems } from './corruption-report.ts'
import { isLostRange, type Lack, lackOf, nothing, offsetsText, whyLacking } from './missing-replicas.ts'

export interface NodeView extends ClusterNode, Counts {
  readonly isController: boolean
  /** Whether the node is a voter of the metadata quorum. */
  readonly isVoter: boolean
  /** True for a learner that will not be promoted, because there are enough voters. */
  readonly staysLearner?: boolean
}

interface Counts {
  /** The number of partitions that the node leads. */
  leads: number
  /** The number of partitions of which the node has or will get a replica. */
  copies: number
  /** The number of partitions in which the node lacks a segment that it should have. */
  behind: number
  /** The size of the sealed segments that the node lacks. */
  behindBytes: number
}

/** A partition that lacks replicas or a leader. */
export interface AffectedPartition {
  readonly topic: string
  readonly partition: PartitionApi
  /** Whether some or all of its records cannot be read. */
  readonly isUnreadable: boolean
  readonly why: string
}

/** Records of which no replica is left. */
export interface LostRange extends Pick<UnreadableRange, 'base' | 'end' | 'bytes'> {
  readonly topic: string
  readonly partition: number
}

export interface ClusterView {
  readonly status: ClusterStatus
  readonly controller: NodeId | null
  readonly nodes: readonly NodeView[]
  readonly partitions: {
    readonly total: number
    readonly underReplicated: number
    readonly withoutLeader: number
    readonly tooFewInSync: number
  }
  /** The bytes that must be copied before all sealed segments have all their replicas. */
  readonly missingBytes: number
  /** The number of partitions whose open segment lacks a replica that is not assigned to any node yet. */
  readonly unplacedOpen: number
  /** The number of partitions with records of which no replica is left. */
  readonly withLostRecords: number
  /** Most severe first. */
  readonly problems: readonly ClusterProblem[]
  readonly notes: readonly ClusterNote[]
  /** The progress of nodes that are draining or lost. */
  readonly drains: readonly Drain[]
  /** `affected` and `lost` list only the first few entries; `partitions` and `problems` count all. Unreadable partitions come first, and internal ones after the others of their kind. */
  readonly affected: readonly AffectedPartition[]
  readonly lost: readonly LostRange[]
}

type Viewed = Pick<Storage, 'nodes' | 'quorum' | 'health' | 'recovery'>

/**
 * An up-to-date cluster view, for scripts that wait until the cluster is healthy. The node first catches up with the
 * controller; otherwise it could report as healthy the state from before a disk was replaced. It also asks the other
 * nodes for their corrupt replicas.
 */
export async function viewCurrentCluster(
  storage: Viewed & Pick<Storage, 'nodeId' | 'catchUp'>,
  topics: () => readonly Topic[],
  affectedMax: number,
): Promise<ClusterView> {
  const { corruption, nodeProblems, nodeNotes } = await storage.health.askNodes()
  const isCurrent = storage.quorum().leaderId >= 0 && (await storage.catchUp())
  const view = viewCluster(storage, topics(), affectedMax, corruption)
  const behind = isCurrent || view.problems.some(mayBeOld) ? [] : [metadataBehind(storage.nodeId)]
  const problems = gravestFirst([...view.problems, ...named(nodeProblems, topics(), affectedMax), ...behind])
  return { ...view, status: statusOf(problems), problems, notes: [...view.notes, ...nodeNotes] }
}

const named = (problems: readonly ClusterProblem[], topics: readonly Topic[], affectedMax: number) =>
  problems.map(problem => withPlaces(problem, affectedMax > 0 ? topics : []))

/**
 * The missing replicas of a partition that waits for a journal volume. The partition counts as under-replicated, but no
 * node is reported as behind.
 */
const onVolume: Lack = { ...nothing }

const mayBeOld = ({ code }: ClusterProblem) => code === 'NO_QUORUM' || code === 'METADATA_BEHIND'

/**
 * The reasons why this node is not ready for the next step of a rolling restart. Empty once it has all its replicas,
 * and a vote if it should have one. Other nodes that are down are ignored, because a cluster must be able to start with
 * one node missing.
 */
export function whyNotCaughtUp(view: ClusterView, self: NodeId): ClusterProblem[] {
  const own = view.nodes.find(({ nodeId }) => nodeId === self)
  const old = view.problems.filter(mayBeOld)
  if (own === undefined || old.length > 0) return old
  const reasons: ClusterProblem[] = []
  if (own.behind > 0) reasons.push(catchingUp(self, own))
  if (!own.isVoter && own.staysLearner !== true)
    reasons.push({ code: 'NOT_VOTING', message: `node ${self} does not vote yet` })
  // Replicas that are not assigned to a node yet count too, because this node may be about to get them.
  const unplaced = `${countText(view.unplacedOpen, 'partition')} an open segment with fewer replicas than wanted`
  if (view.unplacedOpen > 0) reasons.push({ code: 'COPIES_MISSING', message: unplaced })
  return reasons
}

/**
 * Builds the health report, in time proportional to the number of partitions. With an `affectedMax` of 0 no topic is
 * named, not even in messages.
 */
export function viewCluster(
  storage: Viewed,
  topics: readonly Topic[],
  affectedMax: number,
  corruption: CorruptionReport = storage.health.ownCorruption(),
): ClusterView {
  const nodes = storage.nodes()
  const { leaderId, voters, observers } = storage.quorum()
  const learners = new Set(observers.filter(({ staysLearner }) => staysLearner === true).map(({ nodeId }) => nodeId))
  const ofMembers = storage.health.findings()
  const survey = new PartitionHealthSummary(nodes, affectedMax, corruption.segments, ofMembers.waitingForVolume)
  const internalLast = [...topics.filter(({ internal }) => !internal), ...topics.filter(({ internal }) => internal)]
  for (const topic of internalLast) survey.add(topic, storage.health.replicasDue(topic))
  const drains = naming(storage.health.departures.drains(), affectedMax > 0 ? topics : [])
  const ofDrains = drains.map(drain => ({ code: 'DRAINING', message: drainText(drain) }) as const)
  const staying = nodes.filter(node => !drains.some(({ nodeId }) => nodeId === node.nodeId))
  const { advice } = storage.recovery.watch
  const noQuorum: ClusterProblem = {
    code: 'NO_QUORUM',
    message: `no majority of ${voters.length === 0 ? 'the nodes' : nodesText(voters.map(({ nodeId }) => nodeId))} has elected a controller: this report may be out of date${advice === null ? '' : `; ${advice}`}`,
  }
  const problems = gravestFirst([
    ...(leaderId < 0 ? [noQuorum] : []),
    ...survey.problems(),
    ...corruptionProblems(corruption, affectedMax > 0),
    ...named(ofMembers.problems, topics, affectedMax),
  ])
  return {
    status: statusOf(problems),
    controller: leaderId < 0 ? null : leaderId,
    nodes: nodes.map(node => ({
      ...node,
      isController: node.nodeId === leaderId,
      isVoter: voters.some(seat => seat.nodeId === node.nodeId && seat.directoryId === node.diskId),
      ...(learners.has(node.nodeId) ? { staysLearner: true } : {}),
      ...(survey.counts.get(node.nodeId) as Counts),
    })),
    partitions: survey.partitions,
    missingBytes: survey.missingBytes,
    unplacedOpen: survey.unplacedOpen,
    withLostRecords: survey.unreadable.lost,
    problems,
    notes: [...ofDrains, ...survey.notes(), ...assignmentNotes(staying, topics, affectedMax), ...ofMembers.notes],
    drains,
    affected: survey.affected,
    lost: survey.lost,
  }
}

/** Removes from each node's drain progress the names of all topics that are not in `topics`. */
function naming(drains: readonly Drain[], topics: readonly Topic[]): readonly Drain[] {
  if (drains.length === 0) return drains
  const names = new Set(topics.map(({ name }) => name))
  return drains.map(drain => ({
    ...drain,
    obstacles: drain.obstacles.map(one => ({ ...one, topics: one.topics.filter(name => names.has(name)) })),
  }))
}

/** Sums up the health of all partitions: leaders, missing replicas and lost records. */
class PartitionHealthSummary {
  readonly counts: ReadonlyMap<NodeId, Counts>
  readonly partitions = { total: 0, underReplicated: 0, withoutLeader: 0, tooFewInSync: 0 }
  readonly lost: LostRange[] = []
  missingBytes = 0
  unplacedOpen = 0
  readonly #nodes: readonly ClusterNode[]
  readonly #down: ReadonlySet<NodeId>
  readonly #members: Members
  readonly #affectedMax: number
  readonly #affected: Record<'unreadable' | 'readable', AffectedPartition[]> = { unreadable: [], readable: [] }
  /** The first few partitions with each problem, for its message. */
  readonly #named: Record<'withoutLeader' | 'offline', string[]> = { withoutLeader: [], offline: [] }
  readonly #unplaced = { now: 0, forever: 0 }
  readonly unreadable = { lost: 0, lostRanges: 0, lostOpen: 0, offline: 0 }
  readonly #moving = { partitions: 0, bytes: 0 }
  #isRelaxedWaiting = false
  /** The nodes that are down, and have the only replica of a partition without a leader. */
  readonly #awaited = new Set<NodeId>()
  /** This set and the next two hold topic names. */
  readonly #withOneReplica = new Set<string>()
  readonly #withMinInsyncOne = new Set<string>()
  readonly #withQuorumInOneRack = new Set<string>()
  /** Empty unless the cluster has several racks. */
  readonly #racks: ReadonlyMap<NodeId, string | null>

  /** By `topic-partition`. */
  readonly #corrupt: ReadonlyMap<string, readonly CorruptSegment[]>
  /** For each node, the number and bytes of the partitions in which it is behind and no repair can succeed. */
  readonly #stuck = new Map<NodeId, { partitions: number; bytes: number }>()
  readonly #waitingForVolume: ReadonlySet<string>

  constructor(
    nodes: readonly ClusterNode[],
    affectedMax: number,
    corrupt: readonly CorruptSegment[],
    waitingForVolume: ReadonlySet<string> = new Set(),
  ) {
    this.#waitingForVolume = waitingForVolume
    this.#corrupt = Map.groupBy(corrupt, ({ topic, partition }) => `${topic}-${partition}`)
    this.#nodes = nodes
    const hasRacks = new Set(nodes.flatMap(({ rack }) => rack ?? [])).size > 1
    this.#racks = new Map(hasRacks ? nodes.map(({ nodeId, rack }) => [nodeId, rack]) : [])
    this.#affectedMax = affectedMax
    this.counts = new Map(nodes.map(({ nodeId }) => [nodeId, { leads: 0, copies: 0, behind: 0, behindBytes: 0 }]))
    this.#down = new Set(nodes.filter(({ isUp }) => !isUp).map(({ nodeId }) => nodeId))
    const storing = nodes.filter(hasStorageRole)
    this.#members = { all: storing.length, live: () => storing.filter(({ isUp }) => isUp).length }
  }

  get affected(): AffectedPartition[] {
    return [...this.#affected.unreadable, ...this.#affected.readable].slice(0, this.#affectedMax)
  }

  /** `replicasDue`: a replication factor that the topic is about to be given. */
  add(topic: Topic, replicasDue: number): void {
    // A diskless topic has one writer, and needs no replica to survive that writer's loss.
    const isStored = topic.settings.flush === 'store'
    for (const partition of topic.partitions) {
      const wanted = Math.max(partition.redundancy.wanted, isStored ? 0 : replicasDue)
      this.#addPartition(topic, partition, wanted)
      if (wanted === 1 && !isStored && this.#members.all > 1) this.#withOneReplica.add(topic.name)
      const isOne = topic.settings.isMinInsyncSet && topic.settings.minInsyncReplicas === 1
      if (isOne && wanted >= 3) this.#withMinInsyncOne.add(topic.name)
      if (this.#hasQuorumInOneRack(topic, partition)) this.#withQuorumInOneRack.add(topic.name)
    }
  }

  #hasQuorumInOneRack({ settings }: Topic, { redundancy: { wanted, acknowledging } }: PartitionApi): boolean {
    if (this.#racks.size === 0) return false
    const quorum =
      settings.flush === 'store'
        ? 1
        : ackQuorumOf(acknowledging.length, minInsyncOf(settings, wanted, this.#members.all))
    const racks = acknowledging.flatMap(nodeId => this.#racks.get(nodeId) ?? [])
    return quorum > 1 && racks.some(rack => racks.filter(other => other === rack).length >= quorum)
  }

  #addPartition({ id, name, settings }: Topic, partition: PartitionApi, wanted: number): void {
    const { leader, replicas, redundancy } = partition
    const { partitions } = this
    partitions.total++
    this.#count(leader, 'leads', 1)
    for (const nodeId of replicas) this.#count(nodeId, 'copies', 1)
    if (partition.move !== null) {
      this.#moving.partitions++
      this.#moving.bytes += redundancy.movingBytes
    }
    const open = redundancy.acknowledging.length
    const hasTooFew = unmetMinInsync(settings, { wanted: redundancy.wanted, open }, this.#members) !== null
    this.#isRelaxedWaiting ||= leader < 0 && settings.flush === 'relaxed' && replicas.length > 1
    const [only, ...others] = leader < 0 && settings.flush !== 'store' ? replicas : []
    if (only !== undefined && others.length === 0 && this.#down.has(only)) this.#awaited.add(only)
    if (leader < 0) partitions.withoutLeader++
    else if (hasTooFew) partitions.tooFewInSync++
    const waiting = this.#waitingForVolume
    const waitsForVolume = waiting.size > 0 && waiting.has(partitionKey({ topicId: id, index: partition.index }))
    // Records on a journal volume cannot be replicated, so no node is reported as catching up.
    const lack = waitsForVolume ? onVolume : lackOf(partition, wanted, this.#down)
    const corrupt = this.#corrupt.size === 0 ? undefined : this.#corrupt.get(`${name}-${partition.index}`)
    if (lack === nothing && leader >= 0 && !hasTooFew && corrupt === undefined) return
    const unreadable = corrupt?.find(one => one.unreadable !== null)
    for (const nodeId of unreadable === undefined ? [] : lack.missing) {
      const { partitions = 0, bytes = 0 } = this.#stuck.get(nodeId) ?? {}
      this.#stuck.set(nodeId, { partitions: partitions + 1, bytes: bytes + (redundancy.lacking.get(nodeId) ?? 0) })
    }
    if (lack !== nothing) partitions.underReplicated++
    for (const nodeId of lack.missing) this.#count(nodeId, 'behind', 1)
    for (const [nodeId, bytes] of redundancy.lacking) this.#count(nodeId, 'behindBytes', bytes)
    this.missingBytes += redundancy.missingBytes
    const isPlaceable = wanted <= this.#members.all
    if (lack.unplaced > 0) this.#unplaced[isPlaceable ? 'now' : 'forever']++
    if (lack.unplacedOpen > 0 && isPlaceable) this.unplacedOpen++
    this.#addUnreadable(name, partition)
    const isUnreadable = leader < 0 || redundancy.unreadable.length > 0 || unreadable !== undefined
    const affected = this.#affected[isUnreadable ? 'unreadable' : 'readable']
    if (affected.length >= this.#affectedMax) return
    const tooFew = `min.insync.replicas is ${minInsyncOf(settings, wanted, this.#members.all)}`
    const missing = lack.missing.filter(nodeId => unreadable === undefined || this.#down.has(nodeId))
    const whys = [
      whyCorrupt(unreadable ?? corrupt?.[0]),
      whyLacking(partition, wanted, { ...lack, missing }, this.#down),
      waitsForVolume ? 'its journal is on a volume' : '',
    ]
    affected.push({ topic: name, partition, isUnreadable, why: whys.filter(why => why !== '').join(', ') || tooFew })
  }

  #addUnreadable(topic: string, { index, leader, redundancy: { unreadable } }: PartitionApi): void {
    const lost = unreadable.filter(isLostRange)
    if (lost.length > 0) this.unreadable.lost++
    this.unreadable.lostRanges += lost.length
    if (lost.at(-1)?.end === null) this.unreadable.lostOpen++
    // A partition without a leader is entirely unreadable, which is reported separately.
    const isOffline = leader >= 0 && lost.length < unreadable.length
    if (isOffline) this.unreadable.offline++
    const names = leader < 0 ? this.#named.withoutLeader : isOffline ? this.#named.offline : null
    if (names !== null && names.length < this.#affectedMax) names.push(`${topic}-${index}`)
    for (const { base, end, bytes } of lost.slice(0, this.#affectedMax - this.lost.length)) {
      this.lost.push({ topic, partition: index, base, end, bytes })
    }
  }

  #count(nodeId: NodeId, what: keyof Counts, amount: number): void {
    const counts = this.counts.get(nodeId)
    if (counts !== undefined) counts[what] += amount
  }

  problems(): ClusterProblem[] {
    const problems: ClusterProblem[] = []
    const say = (code: ClusterProblem['code'], partitions: number, what: string) => {
      if (partitions > 0) problems.push({ code, message: `${countText(partitions, 'partition')} ${what}` })
    }
    const { lost, lostRanges, offline } = this.unreadable
    const ranges = this.lost.map(range => `${offsetsText(range)} of ${range.topic}-${range.partition}`)
    const todo = this.#remedies().join('; ')
    say('RECORDS_LOST', lost, `records of which no replica is left${namesText(ranges, lostRanges)}: ${todo}`)
    const { withoutLeader, tooFewInSync } = this.partitions
    const lacksBroker = this.#lacks('broker', hasBrokerRole, problems)
    this.#lacks('storage', hasStorageRole, problems)
    const without = lacksBroker ? 'no broker' : 'no node with all of its records'
    const isFailingOver = !lacksBroker && this.#down.size === 0 && lost === 0
    const why = isFailingOver ? 'all nodes are up but the failover has not finished' : `${without} is up`
    const noLeader = `no leader, as ${why}: clients can neither write nor read there${namesText(this.#named.withoutLeader, withoutLeader)}`
    const relaxed = '; after a crash, tidelog.flush=relaxed needs all replicas back (see docs/replication.md)'
    const awaited = [...this.#awaited].sort((a, b) => a - b)
    const start = `; start ${nodesText(awaited)}, where the only replica is. Only if a disk is lost for good, run tidelog cluster remove ${awaited.length === 1 ? awaited[0] : 'ID'} --dead, which lists what would be lost`
    say(
      'NO_LEADER',
      withoutLeader,
      noLeader + (this.#isRelaxedWaiting ? relaxed : '') + (awaited.length > 0 ? start : ''),
    )
    const ofOffline = namesText(this.#named.offline, offline)
    say(
      'RECORDS_OFFLINE',
      offline,
      `older records that are only on nodes that are down: they cannot be read${ofOffline}`,
    )
    say('TOO_FEW_IN_SYNC', tooFewInSync, 'fewer in-sync replicas than min.insync.replicas: acks=all is refused there')
    let ofNodes = 0
    for (const { nodeId, isUp } of this.#nodes) {
      const { behind, behindBytes } = this.counts.get(nodeId) as Counts
      ofNodes += behindBytes
      const isDown = `node ${nodeId} is down${behind > 0 ? `: ${lackText(behind)}` : ''}`
      const { partitions = 0, bytes = 0 } = this.#stuck.get(nodeId) ?? {}
      const left = { behind: behind - partitions, behindBytes: behindBytes - bytes }
      if (!isUp) problems.push({ code: 'NODE_DOWN', message: isDown })
      else if (left.behind > 0) problems.push(catchingUp(nodeId, left))
    }
    const { now, forever } = this.#unplaced
    const toCopy = forever > 0 ? '' : toCopyText(this.missingBytes - ofNodes)
    say('COPIES_MISSING', now, `fewer replicas than wanted, and more are being created${toCopy}`)
    const which = this.#members.all < this.#nodes.length ? ' with the storage role' : ''
    say('TOO_FEW_NODES', forever, `fewer replicas than wanted, as there are ${this.#members.all} nodes${which}`)
    return problems
  }

  /** Whether some nodes are up but none of them has the role. If so, adds a problem to `problems`. */
  #lacks(role: string, hasIt: (node: ClusterNode) => boolean, problems: ClusterProblem[]): boolean {
    const up = this.#nodes.filter(({ isUp }) => isUp)
    if (up.length === 0 || up.some(hasIt)) return false
    problems.push({
      code: 'ROLE_MISSING',
      message: `no node with the ${role} role is up: start one with --roles ${role}`,
    })
    return true
  }

  /** The advice for lost records: give up sealed segments, and recover an open one. */
  #remedies(): string[] {
    const { lostRanges, lostOpen } = this.unreadable
    const { topic = 'NAME', partition = 'N' } = this.lost.find(({ end }) => end === null) ?? {}
    const recover = `for the open segment run tidelog cluster recover --topic ${topic} --partition ${partition}`
    const more = lostOpen > 1 ? `, and likewise for ${lostOpen - 1} more, which tidelog cluster give-up lists` : ''
    return [
      'if an earlier data directory may have them, first start its node with it',
      ...(lostRanges > lostOpen ? ['tidelog cluster give-up says what can be done'] : []),
      ...(lostOpen > 0 ? [`${recover}${more}`] : []),
    ]
  }

  notes(): ClusterNote[] {
    const notes: ClusterNote[] = []
    const say = (code: ClusterNote['code'], topics: ReadonlySet<string>, what: string, why: string) => {
      const names = namesText([...topics].slice(0, this.#affectedMax), topics.size)
      if (topics.size > 0) notes.push({ code, message: `${countText(topics.size, 'topic')} ${what}${names}: ${why}` })
    }
    say('ONE_REPLICA', this.#withOneReplica, 'one replica', 'the loss of a disk loses records')
    say('MIN_INSYNC_ONE', this.#withMinInsyncOne, 'min.insync.replicas=1', 'one disk alone may acknowledge acks=all')
    say(
      'QUORUM_IN_ONE_RACK',
      this.#withQuorumInOneRack,
      'an acknowledgement quorum within one rack',
      'the loss of that rack may lose the newest records',
    )
    const { partitions, bytes } = this.#moving
    const are = partitions === 1 ? '1 partition is' : `${partitions} partitions are`
    if (partitions > 0) notes.push({ code: 'REASSIGNING', message: `${are} being reassigned${toCopyText(bytes)}` })
    return notes
  }
}

function whyCorrupt(corrupt: CorruptSegment | undefined): string {
  if (corrupt === undefined) return ''
  const { unreadable, nodes } = corrupt
  return unreadable === null ? `corrupt on ${nodesText(nodes)}` : `offset ${unreadable} is corrupt in every replica`
}

function catchingUp(nodeId: NodeId, { behind, behindBytes }: Pick<Counts, 'behind' | 'behindBytes'>): ClusterProblem {
  const message = `node ${nodeId} is catching up: ${lackText(behind)} so far${toCopyText(behindBytes)}`
  return { code: 'CATCHING_UP', message }
}

const lackText = (behind: number) =>
  behind === 1 ? '1 partition lacks its replica' : `${behind} partitions lack its replica`

const countText = (count: number, noun: string) => (count === 1 ? `1 ${noun} has` : `${count} ${noun}s have`)

const toCopyText = (bytes: number) => (bytes > 0 ? `, ${bytesText(bytes)} to copy` : '')
