/**
 * How slow the cluster is, and which nodes are sick (decision 112). Each node reports its observations with its lease
 * renewals, and grants return those of all nodes. Every node draws the same conclusions, so a new controller has them.
 *
 * A node that registers with another disk is a replacement, and inherits none of its predecessor's failures.
 *
 * The `slowdown` multiplies the timeouts after which a silent node counts as dead. It follows the delays that proved
 * harmless: stalls of this process, and silences of a peer that ended. Safety does not depend on anything here.
 */
import type { DiskId, NodeId } from '../../base/ids.ts'
import type { Chain } from '../../chain/core.ts'
import type { Peer } from '../../chain/messages.ts'
import type { Throughput } from '../../cluster/control/load-reports.ts'
import {
  cutPaths,
  nodesWith,
  overloadedNodes,
  type Paths,
  peersWith,
  type Symptom,
  sickNodes,
  withRecentlySick,
} from '../../cluster/control/sickness.ts'
import { mayWrite } from '../../cluster/eligibility.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Clock } from '../../io/clock.ts'
import type { RaftSettings } from '../../raft/events.ts'
import { isVoter, type Membership } from '../../raft/membership.ts'
import type { Message } from '../../raft/messages.ts'
import { PathHistory } from './path-history.ts'
import { memoryMs, RecentDelays } from './recent-delays.ts'
import { RelapseBackoff } from './relapse-backoff.ts'
import { SymptomMonitor, sampleMs } from './symptom-monitor.ts'

interface ObservedNode {
  readonly peer: Peer
  readonly metadata: Metadata
  readonly leader: NodeId | null
  readonly isLeader: boolean
  readonly isAlone: boolean
  readonly connectedPeers: readonly Peer[]
  isLeaving(nodeId: NodeId): boolean
  readonly ports: { readonly clock: Clock; readonly hooks: { readonly onSymptoms?: () => void } }
  readonly settings: {
    readonly slowdown?: { readonly min: number; readonly max: number } | undefined
    readonly liveness: { readonly sessionMs: number }
    readonly raft: RaftSettings
    readonly raftTickMs: number
  }
}

export interface ConditionReport {
  readonly slowdown: number
  readonly symptoms: readonly Symptom[]
}

type QuietTimes = Map<NodeId, RelapseBackoff>

const calm: ConditionReport = { slowdown: 1, symptoms: [] }
/** A report counts for this long, which bridges an election. */
const reportLifetimeMs = 10_000
/** For this long after a replacement, reports and grants may still be about its predecessor. */
const staleReportMs = 3000
/** A busy event loop alone can make a timer this late. */
const lateMsMin = 40
const starvedSamplesMin = 3

export class ClusterConditions {
  /** What this node has observed. */
  own = calm
  /** What all nodes have observed, as far as this one knows. */
  all = calm
  /** The nodes that are sick, or in their quiet time afterwards. */
  sick: ReadonlySet<NodeId> = new Set()
  readonly #node: ObservedNode
  readonly #monitor = new SymptomMonitor()
  readonly #paths = new PathHistory()
  readonly #delays = new RecentDelays()
  readonly #reports = new Map<NodeId, ConditionReport & { readonly atMs: number }>()
  /** The bytes per second that each node has reported to this controller. */
  readonly #traffic = new Map<NodeId, number>()
  readonly #quietTimes: QuietTimes = new Map()
  /** Like `#quietTimes`, but only for crashes and broken connections. */
  readonly #dropOutTimes: QuietTimes = new Map()
  /** The disk with which each node is registered, and until when symptoms of the node are ignored. */
  readonly #disks = new Map<NodeId, { readonly diskId: DiskId; readonly staleUntilMs: number }>()
  #relapsing: readonly NodeId[] = []
  #cuts: Paths = new Map()
  readonly #heartbeats = new Map<NodeId, { incarnation: number; term: number; atMs: number }>()
  #granted = { ...calm, atMs: 0 }
  #awaitsDns = false
  /** The nodes whose DNS names do not resolve to them yet. */
  #unresolved = new Set<NodeId>()
  #sampledMs = 0
  #stalledMs = 0
  #starvedSamples = 0
  #starvedUntilMs = Number.NEGATIVE_INFINITY
  #campaigns = 0

  constructor(node: ObservedNode) {
    this.#node = node
  }

  get slowdown(): number {
    const max = this.#node.settings.slowdown?.max ?? 1
    return Math.max(this.slowdownMin, Math.min(Math.max(this.own.slowdown, this.all.slowdown), max))
  }

  get slowdownMin(): number {
    return this.#node.settings.slowdown?.min ?? 1
  }

  /** Background work that is behind must pause as usual while this holds, or catching up could make the node sick. */
  get isStrained(): boolean {
    return this.#monitor.isStrained
  }

  readonly isSick = (nodeId: NodeId): boolean => this.sick.has(nodeId)

  /** Whether a node should lead only the partitions that no other can. */
  readonly leadsLast = (nodeId: NodeId): boolean => this.isSick(nodeId) || this.#unresolved.has(nodeId)

  /** Whether a sick node keeps dropping out. Each time it is given a replica again, the partition rolls twice. */
  readonly isRelapsing = (nodeId: NodeId): boolean => this.#relapsing.includes(nodeId)

  /** The nodes that are up, but that the given node cannot reach. */
  readonly cutPeersOf = (nodeId: NodeId): readonly NodeId[] => [...(this.#cuts.get(nodeId) ?? [])].sort((a, b) => a - b)

  /** Sets whether this node waits for DNS. Call it before the node registers, so that its first renewal reports it. */
  setAwaitsDns(awaitsDns: boolean): void {
    this.#awaitsDns = awaitsDns
    this.#report(
      this.own.slowdown,
      this.own.symptoms.filter(({ kind }) => kind !== 'dns'),
    )
  }

  /** The factor on a node's timeouts. A sick node gets no extra time, because the others do better without it. */
  readonly slowdownFor = (nodeId: NodeId): number => (this.isSick(nodeId) ? this.slowdownMin : this.slowdown)

  tick(nowMs: number, lateMs: number, chain: Chain | null): void {
    if (this.#node.settings.slowdown === undefined) return
    if (lateMs > lateMsMin) this.#stalledMs += lateMs
    if (this.#noteDelay(lateMs)) this.#monitor.stalls.note(lateMs, nowMs)
    const passedMs = Math.abs(nowMs - this.#sampledMs)
    if (passedMs < sampleMs) return
    const isStarved = 3 * this.#stalledMs > passedMs
    this.#starvedSamples = isStarved ? this.#starvedSamples + 1 : 0
    // A starved process can stall for seconds on its next large task, so its delays so far are no guide.
    if (this.#starvedSamples >= starvedSamplesMin) this.#starvedUntilMs = nowMs + memoryMs
    this.#sampledMs = nowMs
    for (const nodeId of new Set([...this.#disks.keys(), ...this.#node.metadata.nodes.keys()])) this.#checkDisk(nodeId)
    this.#stalledMs = 0
    // One delay proves nothing, so the second longest counts. The election timeout becomes twice as long as that.
    const [, secondMs = 1] = this.#delays.lengths(nowMs)
    const delayMs = nowMs < this.#starvedUntilMs ? this.#delayMsMax : secondMs
    const symptoms = chain === null || this.#node.isAlone ? [] : this.#sample(chain, nowMs, isStarved)
    this.#report(Math.ceil((2 * delayMs) / this.#electionMs), symptoms)
    this.#gather(nowMs)
    this.#unresolved = nodesWith(this.all.symptoms, 'dns')
    this.#judge(nowMs)
  }

  /** Measures the gaps between heartbeats, and between their responses. Learners get fewer, so theirs mean nothing. */
  noteRaftMessage(from: Peer, { type, term }: Message, membership: Membership): void {
    const follower = type === 'heartbeat' ? this.#node.peer : type === 'heartbeatAck' ? from : null
    if (follower === null || !isVoter(membership, follower)) return
    const { nodeId, incarnation } = from
    const last = this.#heartbeats.get(nodeId)
    const atMs = this.#nowMs
    this.#heartbeats.set(nodeId, { incarnation, term, atMs })
    // A stalled controller responds in the next term. Across more terms, both may have been followers.
    if (last?.incarnation === incarnation && (term === last.term || term === last.term + 1) && !this.isSick(nodeId))
      this.#noteDelay(atMs - last.atMs - this.#heartbeatMs)
  }

  /** Counts repeated failed campaigns as a delay. Their pre-votes succeeded, so votes take longer than the timeout. */
  noteRole(isCandidate: boolean): void {
    if (this.#node.leader !== null) this.#campaigns = 0
    else if (isCandidate && ++this.#campaigns > 2) this.#noteDelay(this.slowdown * this.#electionMs)
  }

  noteConnection(peer: Peer): void {
    this.#monitor.failures.noteConnection(peer, this.#nowMs)
  }

  noteBreak(nodeId: NodeId): void {
    this.#monitor.failures.noteBreak(nodeId, this.#nowMs)
  }

  readonly noteSilence = (nodeId: NodeId): void => this.#monitor.failures.noteBreak(nodeId, this.#nowMs, 'silences')

  /** `ageMs` is how long this node's previous lease had to last until the next one took effect. */
  noteLease(ageMs: number): void {
    const isLate = ageMs > this.#node.settings.liveness.sessionMs && ageMs <= this.#delayMsMax
    if (isLate) this.#monitor.lateLeases.note(ageMs, this.#nowMs)
  }

  takeRenewal(
    nodeId: NodeId,
    { slowdown, symptoms, load }: ConditionReport & { readonly load: Throughput | null },
  ): void {
    // The grant that follows must not tell a replacement that it is sick.
    this.#checkDisk(nodeId)
    if (load !== null) this.#traffic.set(nodeId, load.bytesIn + load.bytesOut)
    // Record this at once, because the controller could hand partitions back before the next sample.
    if (symptoms.some(({ kind }) => kind === 'dns')) this.#unresolved.add(nodeId)
    if (slowdown <= 1 && symptoms.length === 0) this.#reports.delete(nodeId)
    else this.#reports.set(nodeId, { slowdown, symptoms, atMs: this.#nowMs })
  }

  takeGrant({ slowdown, symptoms }: ConditionReport): void {
    this.#granted = { slowdown, symptoms, atMs: this.#nowMs }
  }

  /** Forgets what is known about a node that has been replaced or removed. */
  #checkDisk(nodeId: NodeId): void {
    const known = this.#disks.get(nodeId)
    const diskId = this.#node.metadata.nodes.get(nodeId)?.diskId
    if (known?.diskId === diskId) return
    const staleUntilMs = known === undefined ? 0 : this.#nowMs + staleReportMs * this.slowdown
    if (diskId === undefined) this.#disks.delete(nodeId)
    else this.#disks.set(nodeId, { diskId, staleUntilMs })
    if (known === undefined) return
    for (const table of [this.#quietTimes, this.#dropOutTimes, this.#reports, this.#traffic]) table.delete(nodeId)
    this.#monitor.forget(nodeId)
    this.#paths.forget(nodeId)
    this.all = this.#withoutStale(this.all)
    this.#judge(this.#nowMs)
  }

  #withoutStale({ slowdown, symptoms }: ConditionReport): ConditionReport {
    const isNew = (nodeId: NodeId) => this.#nowMs < (this.#disks.get(nodeId)?.staleUntilMs ?? 0)
    const isStale = ({ kind, nodeId, peerId }: Symptom) => kind !== 'dns' && (isNew(nodeId) || isNew(peerId))
    return { slowdown, symptoms: symptoms.filter(symptom => !isStale(symptom)) }
  }

  #sample(chain: Chain, nowMs: number, isStarved: boolean): Symptom[] {
    const { peer, connectedPeers, metadata } = this.#node
    const isLeaving = (nodeId: NodeId) => this.#node.isLeaving(nodeId)
    const connected = new Set([peer, ...connectedPeers].map(({ nodeId }) => nodeId))
    const isMissed = (nodeId: NodeId) =>
      !connected.has(nodeId) && metadata.nodes.get(nodeId)?.isUp && !isLeaving(nodeId)
    this.#monitor.noteUnconnected([...metadata.nodes.keys()].filter(isMissed))
    const isDown = (nodeId: NodeId) => metadata.nodes.get(nodeId)?.isUp === false
    return this.#monitor.sample(chain, nowMs, isStarved, { isLeaving, isDown })
  }

  #report(slowdown: number, symptoms: readonly Symptom[]): void {
    const { nodeId } = this.#node.peer
    this.own = {
      slowdown,
      symptoms: this.#awaitsDns ? [...symptoms, { kind: 'dns', nodeId, peerId: nodeId }] : symptoms,
    }
  }

  #noteDelay(delayMs: number): boolean {
    const counts = 2 * delayMs > this.#electionMs && delayMs <= this.#delayMsMax && !this.#node.isAlone
    if (counts) this.#delays.note(delayMs, this.#nowMs)
    return counts
  }

  #gather(nowMs: number): void {
    const isFresh = ({ atMs }: { atMs: number }) => nowMs - atMs < reportLifetimeMs
    for (const [nodeId, report] of this.#reports) if (!isFresh(report)) this.#reports.delete(nodeId)
    const granted = isFresh(this.#granted) ? this.#granted : null
    for (const nodeId of this.#traffic.keys())
      if (!this.#node.isLeader || !this.#node.metadata.nodes.get(nodeId)?.isUp) this.#traffic.delete(nodeId)
    if (!this.#node.isLeader) this.all = this.#withoutStale(granted ?? this.own)
    else {
      const slowdowns = Array.from(this.#reports, ([nodeId, { slowdown }]) => (this.isSick(nodeId) ? 1 : slowdown))
      const reported = [...this.#reports.values()].flatMap(report => this.#withoutStale(report).symptoms)
      const symptoms = this.#paths.complete(reported, this.#node.metadata.nodes.size, nowMs)
      const overloaded = overloadedNodes(symptoms, this.#traffic, nodesWith(this.all.symptoms, 'load'))
      for (const nodeId of overloaded) this.#paths.forget(nodeId)
      const loads = overloaded.map(nodeId => ({ kind: 'load', nodeId, peerId: nodeId }) as const)
      this.all = { slowdown: Math.max(granted?.slowdown ?? 1, ...slowdowns), symptoms: [...symptoms, ...loads] }
    }
  }

  #judge(nowMs: number): void {
    const { metadata, ports } = this.#node
    const { symptoms } = this.all
    const able = [...metadata.nodes].flatMap(([id, one]) =>
      one.isUp && mayWrite(one) && !this.#unresolved.has(id) ? id : [],
    )
    const cluster = { count: metadata.nodes.size, able }
    const found = sickNodes(symptoms, cluster)
    const before = this.sick
    this.sick = withRecentlySick(found, this.#waiting(this.#quietTimes, [...found], nowMs), symptoms, cluster)
    const failing = new Set([...peersWith(symptoms, 'crashes', 'breaks'), ...nodesWith(symptoms, 'breaks')])
    const droppingOut = [...found].filter(nodeId => failing.has(nodeId))
    this.#relapsing = this.#waiting(this.#dropOutTimes, droppingOut, nowMs).filter(this.isSick)
    this.#cuts = cutPaths(symptoms)
    if (symptoms.length + before.size > 0) ports.hooks.onSymptoms?.()
  }

  /** Returns the nodes that are faulty now, or whose quiet time has not ended. */
  #waiting(times: QuietTimes, faulty: readonly NodeId[], nowMs: number): NodeId[] {
    for (const nodeId of faulty) if (!times.has(nodeId)) times.set(nodeId, new RelapseBackoff())
    for (const nodeId of times.keys()) if (!this.#node.metadata.nodes.has(nodeId)) times.delete(nodeId)
    return [...times].flatMap(([nodeId, time]) => (time.check(faulty.includes(nodeId), nowMs) ? [] : nodeId))
  }

  get #heartbeatMs(): number {
    return this.#node.settings.raft.heartbeatTicks * this.#node.settings.raftTickMs
  }

  get #electionMs(): number {
    return this.#node.settings.raft.electionTicks * this.#node.settings.raftTickMs
  }

  /**
   * The longest delay that counts as slowness and not as a failure. Even the longest allowed timeouts would hardly
   * outlast a longer one, so raising them would only delay the failover.
   */
  get #delayMsMax(): number {
    const { slowdown, liveness } = this.#node.settings
    return ((slowdown?.max ?? 0) * liveness.sessionMs) / 2
  }

  get #nowMs(): number {
    return this.#node.ports.clock.monotonicMs()
  }
}
