/**
 * The clock of a cluster node (decision 39). It
 * measures the other nodes' wall clocks, a few each second, and `nowMs` returns the time on which the majority agrees
 * (`cluster/clock-agreement.ts`). So a node with a wrong clock writes the same timestamps as the others, and a timeout
 * that began on one node ends at the right moment on another.
 */
import type { NodeId } from '../base/ids.ts'
import { agree, type ClockReading, type ClusterTime, clusterTime } from '../cluster/clock-agreement.ts'
import { type Clock, type ClockTrust, machineClock, type Timer } from '../io/clock.ts'
import type { Network } from '../io/network.ts'
import type { PeerMessage } from './peer-messages.ts'

export type ClockMessage = Extract<PeerMessage, { readonly type: 'askTime' | 'time' }>

const askEveryMs = 1_000
/**
 * How many other nodes' clocks are measured per round, in rotation. A measurement stays valid until a node's clock is
 * set, and that node then measures all others at once.
 */
const askedMax = 4
/** A clock measurement with a longer round trip counts as inexact. Its error is at most its round trip. */
const roundTripMsMax = 2_000
/** A smaller clock difference is measurement noise: it is not corrected, and does not mean that a clock was set. */
const noiseMs = 250

export interface ClusterClockDeps {
  /** The machine's own clock. */
  readonly clock: Clock
  readonly nodeId: NodeId
  readonly network: Network<PeerMessage>
  /** All other nodes, also those that are down. */
  readonly others: () => readonly NodeId[]
  /** Called when the set of nodes with skewed clocks changes. */
  readonly onSkew: (skew: ClockSkew) => void
}

export interface ClockSkew {
  /** If false, the cluster's time is only this node's best estimate, and no node deletes by age. */
  readonly hasMajority: boolean
  /** How far this node's wall clock is ahead of the cluster's time; negative if it is behind. */
  readonly ownMs: number
  /** The nodes whose clocks disagree with the cluster's time, sorted by id. May include this node. */
  readonly nodes: readonly SkewedNode[]
}

export interface SkewedNode {
  readonly nodeId: NodeId
  readonly aheadMs: number
}

interface Connected {
  reading: ClockReading | null
  askedMs: number
}

export class ClusterClock implements Clock {
  readonly calendar: Clock['calendar']
  readonly #deps: ClusterClockDeps
  readonly #clock: Clock
  readonly #connected = new Map<NodeId, Connected>()
  /** This node's wall clock. Like all times below, it is stored as an offset from the monotonic clock. */
  #ownWallMs: number
  #time: ClusterTime
  #former: { clusterMs: number; holds: boolean } | null = null
  #skew: ClockSkew = { hasMajority: false, ownMs: 0, nodes: [] }
  /** When the wall clock was last set, by the monotonic clock. */
  #setAtMs = Number.NEGATIVE_INFINITY
  #toldSkew = ''
  #timer: Timer | null = null

  constructor(deps: ClusterClockDeps) {
    this.#deps = deps
    this.calendar = deps.clock.calendar
    this.#clock = machineClock(deps.clock)
    this.#ownWallMs = this.#clock.nowMs() - deps.clock.monotonicMs()
    this.#time = { clusterMs: this.#ownWallMs, by: 'guess' }
  }

  nowMs(): number {
    // The nodes of an embedded cluster share the time that a test has moved.
    return this.calendar?.isMoved() === true ? this.#deps.clock.nowMs() : this.#agreedMs()
  }

  #agreedMs(): number {
    const wallMs = this.#readWall()
    const correctionMs = this.#time.clusterMs - this.#ownWallMs
    return Math.abs(correctionMs) <= noiseMs ? wallMs : wallMs + Math.round(correctionMs)
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs()
  }

  setTimer(delayMs: number, task: () => void): Timer {
    return this.#clock.setTimer(delayMs, task)
  }

  trust(): ClockTrust {
    // The nodes of an embedded cluster share one wall clock. To them, a stall of their process looks like a jump of it.
    if (this.calendar !== undefined) return 'full'
    if (this.#connected.size === 0 && this.#deps.others().length === 0) return 'full'
    const { hasMajority } = this.skew
    if (this.#time.by === 'guess') return 'none'
    return hasMajority && agree(this.#ownWallMs, this.#time.clusterMs) ? 'full' : 'timeouts'
  }

  get skew(): ClockSkew {
    this.#readWall()
    return this.#skew
  }

  /**
   * Called when a peer connects. Its clock is queried before any other message is sent, so the clock is known by the
   * time that peer is registered.
   */
  gainPeer(nodeId: NodeId): void {
    const peer = { reading: null, askedMs: 0 }
    this.#connected.set(nodeId, peer)
    this.#ask(nodeId, peer)
    if (this.#timer === null) this.#askAllIn(askEveryMs)
  }

  losePeer(nodeId: NodeId): void {
    this.#connected.delete(nodeId)
    this.#decide()
  }

  receive(from: NodeId, message: ClockMessage): void {
    const wallMs = this.#readWall()
    const { sentAtMs } = message
    if (message.type === 'time') {
      this.#note(from, sentAtMs, message.wallMs, message.clusterMs < 0 ? null : message.clusterMs)
      return
    }
    const clusterMs = this.#time.by === 'guess' ? -1 : this.#agreedMs()
    this.#deps.network.send(from, 'control', { type: 'time', sentAtMs, wallMs, clusterMs })
  }

  close(): void {
    this.#connected.clear()
    this.#timer?.cancel()
    this.#timer = null
  }

  #readWall(): number {
    const atMs = this.#clock.monotonicMs()
    const wallMs = this.#clock.nowMs()
    if (Math.abs(wallMs - atMs - this.#ownWallMs) > noiseMs) this.#wasSet(atMs, wallMs - atMs)
    return wallMs
  }

  /**
   * Called when the wall clock has jumped. It may have been set, or the machine may have been suspended, which stops
   * the monotonic clock. After a suspend, all earlier measurements of other nodes' clocks are behind.
   */
  #wasSet(atMs: number, ownWallMs: number): void {
    this.#ownWallMs = ownWallMs
    this.#setAtMs = atMs
    if (this.#former !== null) this.#former.holds = false
    for (const peer of this.#connected.values()) peer.reading &&= { ...peer.reading, isExact: false }
    this.#decide()
    if (this.#connected.size > 0) this.#askAllIn(0)
  }

  #askAllIn(delayMs: number): void {
    this.#timer?.cancel()
    this.#timer = this.#clock.setTimer(delayMs, () => {
      this.#timer = null
      this.#tellSkew()
      const longestAgoFirst = [...this.#connected].sort(([, a], [, b]) => a.askedMs - b.askedMs)
      for (const [place, [nodeId, peer]] of longestAgoFirst.entries()) {
        if (place < askedMax || peer.reading?.isExact !== true) this.#ask(nodeId, peer)
      }
      if (this.#connected.size > 0) this.#askAllIn(askEveryMs)
    })
  }

  #ask(nodeId: NodeId, peer: Connected): void {
    const sentAtMs = this.#clock.monotonicMs()
    peer.askedMs = sentAtMs
    this.#deps.network.send(nodeId, 'control', { type: 'askTime', sentAtMs })
  }

  #note(nodeId: NodeId, sentAtMs: number, wallMs: number, clusterMs: number | null): void {
    const peer = this.#connected.get(nodeId)
    const atMs = this.#clock.monotonicMs()
    const roundTripMs = atMs - sentAtMs
    if (peer === undefined || !(roundTripMs >= 0) || !Number.isFinite(wallMs)) return
    const isExact = roundTripMs <= roundTripMsMax && sentAtMs >= this.#setAtMs
    if (!isExact && peer.reading?.isExact === true) return
    // The peer read its clock at some moment of the round trip, and a stalled network may have delayed only one
    // direction. Assume the moment that changes the cluster's time least.
    const readAtMs = isExact ? Math.min(Math.max(wallMs - this.#time.clusterMs, sentAtMs), atMs) : atMs
    peer.reading = { nodeId, wallMs: wallMs - readAtMs, clusterMs: clusterMs && clusterMs - readAtMs, isExact }
    this.#decide()
  }

  #decide(): void {
    const { nodeId, others } = this.#deps
    const ownWallMs = this.#ownWallMs
    const readings = [...this.#connected.values()].flatMap(({ reading }) => reading ?? [])
    this.#time = clusterTime({ nodes: others().length + 1, ownWallMs, readings, former: this.#former })
    const { clusterMs, by } = this.#time
    if (by !== 'guess') this.#former = { clusterMs, holds: true }
    const nodes = [{ nodeId, wallMs: ownWallMs }, ...readings.filter(({ isExact }) => isExact)]
      .filter(({ wallMs }) => !agree(wallMs, clusterMs))
      .map(({ nodeId, wallMs }) => ({ nodeId, aheadMs: wallMs - clusterMs }))
      .sort((a, b) => a.nodeId - b.nodeId)
    this.#skew = { hasMajority: by === 'majority', ownMs: ownWallMs - clusterMs, nodes }
  }

  /**
   * Reports skew only when every connected node has been measured, because the first response alone may blame the wrong
   * node.
   */
  #tellSkew(): void {
    const peers = [...this.#connected.values()]
    if (peers.length === 0 || !peers.every(({ reading }) => reading?.isExact === true)) return
    const { nodes, hasMajority } = this.#skew
    const told = nodes.length === 0 ? '' : `${hasMajority} ${nodes.map(({ nodeId }) => nodeId).join()}`
    if (told !== this.#toldSkew) this.#deps.onSkew(this.#skew)
    this.#toldSkew = told
  }
}
