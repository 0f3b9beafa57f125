/**
 * Observes this node and its peers for signs of slowness (`cluster/control/sickness.ts`). It samples the replication
 * that is under way, so it sends nothing, and adds nothing to the path of a record.
 */
import type { NodeId, SegmentId } from '../../base/ids.ts'
import type { Chain } from '../../chain/core.ts'
import type { Symptom } from '../../cluster/control/sickness.ts'
import { PeerFailures } from './peer-failures.ts'
import { RecentDelays } from './recent-delays.ts'

export const sampleMs = 500
/** A late sample raises a node's score, and a timely one lowers it. */
const score = { strained: 2, slow: 6, max: 10 }
/** A replica that stores this many bytes between two samples is saturated, not sick: some replica is always slowest. */
const saturatedBytes = 8 << 20
/** Peers close the connections of a node that stalls for this long, and it notices that within the same time. */
const breakingStallMs = 1000
/** The stalls of one minute, not counting the longest, are a symptom if they add up to this. */
const stalledMsMin = 1500
const lateLeasesMin = 3
/** A peer is cut off after this many samples without a connection. A node that starts is slow to connect. */
const cutSamples = { running: 6, starting: 20 }
/** How many cut paths and other symptoms of peers a node may report. Every grant repeats the reports of all nodes. */
const reportedMax = { cuts: 16, others: 8 }

/** A node's replicas, or this node's own disk or process. */
type Subject = NodeId | 'disk' | 'cpu'

export interface PeerStatus {
  isLeaving(nodeId: NodeId): boolean
  /** Whether the controller has declared the node dead. */
  isDown(nodeId: NodeId): boolean
}

export class SymptomMonitor {
  readonly stalls = new RecentDelays()
  readonly lateLeases = new RecentDelays()
  readonly failures = new PeerFailures()
  readonly #scores = new Map<Subject, number>()
  /** At the last sample: the end of each segment's quickest replica, and the durable bytes of all its replicas. */
  #segments = new Map<SegmentId, { readonly end: number; readonly bytes: readonly number[] }>()
  #lastWrite = 0
  /** For how many samples in a row each peer has counted as up without a connection. */
  #unconnected = new Map<NodeId, number>()

  /** Forgets the symptoms of a peer that has been replaced or removed. */
  forget(peerId: NodeId): void {
    this.#scores.delete(peerId)
    this.#unconnected.delete(peerId)
    this.failures.forget(peerId)
  }

  /** Whether this node's own disk or process has been late so often that it would soon count as slow. */
  get isStrained(): boolean {
    return Math.max(this.#scores.get('disk') ?? 0, this.#scores.get('cpu') ?? 0) >= score.strained
  }

  /** Call it before each sample. */
  noteUnconnected(peerIds: readonly NodeId[]): void {
    this.#unconnected = new Map(peerIds.map(peerId => [peerId, (this.#unconnected.get(peerId) ?? 0) + 1]))
  }

  /** Call it every `sampleMs`. `isStarved` means that this process has stalled for much of the time since the last call. */
  sample(chain: Chain, nowMs: number, isStarved: boolean, { isLeaving, isDown }: PeerStatus): Symptom[] {
    const { nodeId } = chain.self
    const own = (kind: Symptom['kind']) => ({ kind, nodeId, peerId: nodeId })
    const isStarting = (peerId: NodeId) => this.failures.isStarting(chain.self, peerId, nowMs)
    // A node that shuts down stops replicating some time before it disconnects.
    const lagging = [...this.#lagging(chain)].filter(peerId => !isLeaving(peerId) && !isStarting(peerId))
    // To a starved node everything seems late, so it blames only itself.
    const late = new Set<Subject>(isStarved ? ['cpu'] : lagging)
    if (!isStarved && !chain.full.includes(nodeId) && chain.durableWrite < this.#lastWrite) late.add('disk')
    this.#lastWrite = chain.nextWrite - 1
    const ofPeers: Symptom[] = []
    for (const peerId of new Set([...this.#scores.keys(), ...late])) {
      const next = Math.min((this.#scores.get(peerId) ?? 0) + (late.has(peerId) ? 1 : -1), score.max)
      if (next === 0) this.#scores.delete(peerId)
      else this.#scores.set(peerId, next)
      if (next >= score.slow) ofPeers.push(typeof peerId === 'string' ? own(peerId) : { kind: 'lag', nodeId, peerId })
    }
    const isExcused = (peerId: NodeId, atMs: number) =>
      isStarting(peerId) || this.stalls.has(breakingStallMs, atMs - breakingStallMs)
    for (const failure of this.failures.sample(nowMs, isExcused, isDown)) ofPeers.push({ ...failure, nodeId })
    const cuts: Symptom[] = []
    for (const [peerId, count] of this.#unconnected)
      if (count >= cutSamples[isStarting(peerId) ? 'starting' : 'running']) cuts.push({ kind: 'cut', nodeId, peerId })
    // Each node begins with the ids that follow its own, so that the limit puts no blame on low ids.
    const distance = ({ peerId }: Symptom) => (peerId - nodeId) >>> 0
    const nearest = (all: Symptom[], max: number) => all.sort((a, b) => distance(a) - distance(b)).slice(0, max)
    const symptoms = [...nearest(cuts, reportedMax.cuts), ...nearest(ofPeers, reportedMax.others)]
    const [, ...stalls] = this.stalls.lengths(nowMs)
    if (stalls.reduce((sum, ms) => sum + ms, 0) >= stalledMsMin) symptoms.push(own('cpu'))
    if (this.lateLeases.lengths(nowMs).length >= lateLeasesMin) symptoms.push(own('lease'))
    return symptoms
  }

  /** The nodes that still lack records which another replica had at the last sample. */
  #lagging({ watched, writers, full }: Chain): Set<NodeId> {
    const before = this.#segments
    const takenBytes = new Map<NodeId, number>()
    const lagging = new Set<NodeId>()
    this.#segments = new Map()
    for (const segment of watched) {
      const replicas = writers.get(segment)?.replicas ?? []
      const { end = 0, bytes = [] } = before.get(segment) ?? {}
      for (const [at, { nodeId, state, durableEnd, durableBytes }] of replicas.entries()) {
        if (state !== 'live' || full.includes(nodeId)) continue
        if (durableEnd < end) lagging.add(nodeId)
        takenBytes.set(nodeId, (takenBytes.get(nodeId) ?? 0) + durableBytes - (bytes[at] ?? durableBytes))
      }
      const quickest = Math.max(...replicas.map(one => one.durableEnd))
      this.#segments.set(segment, { end: quickest, bytes: replicas.map(one => one.durableBytes) })
    }
    for (const [nodeId, bytes] of takenBytes) if (bytes >= saturatedBytes) lagging.delete(nodeId)
    return lagging
  }
}
