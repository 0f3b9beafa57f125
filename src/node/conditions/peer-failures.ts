/**
 * This node's memory of how its connections have failed. A connection that ends does not show whether the path or the
 * peer has failed. The next connection does: after a crash, the peer has a new incarnation.
 */
import type { NodeId } from '../../base/ids.ts'
import type { Peer } from '../../chain/messages.ts'
import { memoryMs } from './recent-delays.ts'

/** A second failure of a path, or a second crash, within a minute is a symptom for this long. */
const lastsMs = 10_000
/** A restarted node loads its partitions and catches up, so for this long its slowness says nothing about its paths. */
const startMs = 60_000

type Kind = 'breaks' | 'silences' | 'crashes'

interface Failure {
  readonly kind: Kind
  readonly atMs: number
  readonly isAgain: boolean
}

interface History {
  /** The peer's latest incarnation, and when this node first connected with it. */
  met?: { readonly peer: Peer; readonly atMs: number }
  /** Since when the connection has been broken. */
  brokenMs?: number | undefined
  /**
   * A failure since the last sample. It is judged at the next one, because a node can notice a break before it has
   * measured the stall that caused it.
   */
  fresh?: Omit<Failure, 'isAgain'> | undefined
  path?: Failure | undefined
  /** What `path` was before the current break, which may turn out to be a crash. */
  pathBefore?: Failure | undefined
  crash?: Failure
}

const follows = (before: Failure | undefined, atMs: number) => before !== undefined && atMs - before.atMs < memoryMs

export class PeerFailures {
  readonly #peers = new Map<NodeId, History>()
  #firstMetMs = Number.POSITIVE_INFINITY

  noteConnection(peer: Peer, nowMs: number): void {
    const history = this.#of(peer.nodeId)
    const { met, brokenMs } = history
    this.#firstMetMs = Math.min(this.#firstMetMs, nowMs)
    history.brokenMs = undefined
    if (met?.peer.incarnation === peer.incarnation && met.peer.diskId === peer.diskId) return
    history.met = { peer, atMs: nowMs }
    if (brokenMs === undefined) return
    history.crash = { kind: 'crashes', atMs: nowMs, isAgain: follows(history.crash, brokenMs) }
    history.path = history.pathBefore
    history.fresh = undefined
  }

  /** Records a broken or silent connection. Do not call it for a close that the peer has announced. */
  noteBreak(peerId: NodeId, atMs: number, kind: 'breaks' | 'silences' = 'breaks'): void {
    const history = this.#of(peerId)
    history.fresh = { kind, atMs }
    if (kind === 'silences') return
    history.brokenMs = atMs
    history.pathBefore = history.path
  }

  /** Forgets a peer's failures, but not when it has started. */
  forget(peerId: NodeId): void {
    const met = this.#peers.get(peerId)?.met
    this.#peers.set(peerId, met === undefined ? {} : { met })
  }

  /** Whether the peer or this node has restarted recently. */
  isStarting(self: Peer, peerId: NodeId, nowMs: number): boolean {
    if (peerId === self.nodeId) return self.incarnation > 1 && nowMs - this.#firstMetMs < startMs
    const met = this.#peers.get(peerId)?.met
    return met !== undefined && Math.max(self.incarnation, met.peer.incarnation) > 1 && nowMs - met.atMs < startMs
  }

  /** Returns the failures that have repeated. `isExcused` says whether a new one is not the path's fault. */
  sample(
    nowMs: number,
    isExcused: (peerId: NodeId, atMs: number) => boolean,
    isDown: (peerId: NodeId) => boolean,
  ): { readonly kind: Kind; readonly peerId: NodeId }[] {
    const found: { kind: Kind; peerId: NodeId }[] = []
    for (const [peerId, history] of this.#peers) {
      const { fresh, brokenMs, crash } = history
      if (fresh !== undefined && !isExcused(peerId, fresh.atMs))
        history.path = { ...fresh, isAgain: follows(history.path, fresh.atMs) }
      history.fresh = undefined
      // A peer that is down again probably has crashed again, and must be known as sick before it returns.
      const isAway = brokenMs !== undefined && isDown(peerId)
      const latest = isAway ? ({ kind: 'crashes', atMs: brokenMs, isAgain: follows(crash, brokenMs) } as const) : crash
      for (const failure of [history.path, latest])
        if (failure?.isAgain && nowMs - failure.atMs < lastsMs) found.push({ kind: failure.kind, peerId })
    }
    return found
  }

  #of(peerId: NodeId): History {
    const history = this.#peers.get(peerId) ?? {}
    this.#peers.set(peerId, history)
    return history
  }
}
