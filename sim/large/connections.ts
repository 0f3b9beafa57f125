/**
 * Adds the background traffic of real connections to a simulated cluster: keep-alives on the three connections between
 * each pair of nodes, and clock comparisons. Both run the production code. The class counts every frame, and notifies a
 * node when a peer has timed out.
 */
import type { NodeId } from '../../src/base/ids.ts'
import type { Clock } from '../../src/io/clock.ts'
import { type ClockMessage, ClusterClock } from '../../src/node/cluster-clock.ts'
import type { PeerMessage } from '../../src/node/peer-messages.ts'
import { type FrameUse, KeepAlive, keepAliveTiming, timingOf } from '../../src/wire/keep-alive.ts'
import type { Cluster } from '../cores/cluster.ts'

const channels = ['control', 'data', 'calls'] as const

interface End {
  readonly keepAlive: KeepAlive
  readonly isPaused: false
  heardAtMs: number
  spokeAtMs: number
}

export class Connections {
  /** The number of frames sent, by node. */
  readonly sent = new Map<number, number>()
  /** When a node timed out a peer, keyed by `node>peer`. */
  readonly givenUpMs = new Map<string, number>()
  readonly #cluster: Cluster
  /** The connection ends by node and peer, in the order of `channels`. */
  readonly #ends = new Map<number, Map<number, readonly End[]>>()
  readonly #clocks = new Map<number, ClusterClock>()

  /** Connects all nodes that are running now. */
  constructor(cluster: Cluster) {
    this.#cluster = cluster
    const nodeIds = cluster.live.map(({ host }) => host.nodeId)
    const othersOf = (nodeId: NodeId) => nodeIds.filter(other => other !== nodeId)
    for (const nodeId of nodeIds) this.#add(nodeId, othersOf(nodeId))
    for (const [nodeId, clock] of this.#clocks) {
      for (const other of othersOf(nodeId as NodeId)) clock.gainPeer(other)
    }
    cluster.network.interceptors.push((from, to, message) => {
      this.#carry(from, to, ['chain', 'acks'].includes((message as PeerMessage).type) ? 1 : 0, 'message')
      return false
    })
  }

  #add(nodeId: NodeId, others: readonly NodeId[]): void {
    const { timeline, nowMs, prng } = this.#cluster
    const end = (channel: string): End => {
      const keepAlive = new KeepAlive(timingOf(keepAliveTiming, channel), nowMs)
      return { keepAlive, isPaused: false, heardAtMs: nowMs, spokeAtMs: nowMs }
    }
    this.#ends.set(nodeId, new Map(others.map(other => [other, channels.map(end)])))
    const send = (to: NodeId, _: unknown, message: PeerMessage) => {
      if (!this.#carry(nodeId, to, 0, 'routine')) return
      timeline.after(1, null, () => this.#clocks.get(to)?.receive(nodeId, message as ClockMessage))
    }
    const deps = { clock: this.#clock(), nodeId, network: { send }, others: () => others, onSkew: () => {} }
    this.#clocks.set(nodeId, new ClusterClock(deps))
    timeline.after(prng.float() * keepAliveTiming.aliveMs, null, () => this.#sweep(nodeId))
  }

  #clock(): Clock {
    const { timeline } = this.#cluster
    return {
      nowMs: () => timeline.nowMs,
      monotonicMs: () => timeline.nowMs,
      setTimer: (delayMs, task) => {
        const owner = { isGone: false }
        timeline.after(delayMs, owner, task)
        return {
          cancel: () => {
            owner.isGone = true
          },
        }
      },
    }
  }

  /** Counts one frame, and returns whether it arrives. */
  #carry(from: number, to: number, channel: number, use: FrameUse): boolean {
    const { nowMs, network } = this.#cluster
    const near = this.#ends.get(from)?.get(to)?.[channel]
    if (near === undefined || this.#cluster.host(from).node === null) return false
    this.sent.set(from, (this.sent.get(from) ?? 0) + 1)
    near.spokeAtMs = nowMs
    if (use === 'message') near.keepAlive.sentMessage(nowMs)
    const far = this.#ends.get(to)?.get(from)?.[channel]
    if (far === undefined || network.isCut(from, to)) return false
    far.heardAtMs = nowMs
    far.keepAlive.received(use, nowMs)
    return true
  }

  #sweep(nodeId: NodeId): void {
    const { nowMs, timeline } = this.#cluster
    const { node } = this.#cluster.host(nodeId)
    const peers = this.#ends.get(nodeId)
    if (node === null || peers === undefined) return
    for (const [peer, ends] of peers) {
      for (const [channel, end] of ends.entries()) {
        const due = end.keepAlive.due(end, nowMs)
        if (due !== null) this.#carry(nodeId, peer, channel, due)
      }
      if (ends.every(end => end.keepAlive.passedLimitMs(end, nowMs) === null)) continue
      peers.delete(peer)
      this.givenUpMs.set(`${nodeId}>${peer}`, nowMs)
      this.#clocks.get(nodeId)?.losePeer(peer as NodeId)
      node.node.losePeer(peer as NodeId)
    }
    timeline.after(keepAliveTiming.aliveMs, null, () => this.#sweep(nodeId))
  }
}
