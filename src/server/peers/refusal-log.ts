/** Logs each reason for refusing a peer only once, because a refused peer retries every second. */
import { type NodeId, topicIdText } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import type { ClusterNote, NodeProblem } from '../../wire/internal/cluster-findings.ts'
import type { NodeFacts } from '../../wire/peer-handshake.ts'
import { type Logger, RateLimitedLog } from '../logging/log.ts'
import type { HandshakeResult } from './handshake.ts'

/** The health report mentions a node of another cluster, or with another secret, for this long. */
const foreignMs = 15_000

export class PeerRefusalLog {
  readonly #log: RateLimitedLog
  /** The reasons already logged, for known nodes only. Node ids that unknown peers claim take no memory. */
  readonly #said = new Map<NodeId, Set<string>>()
  readonly #isKnown: (nodeId: NodeId) => boolean
  readonly #clock: Clock
  /** The most recent connection from a node of another cluster, as a message for the health report. */
  #foreign: { readonly message: string; readonly atMs: number } | null = null
  #otherSecret: { readonly nodeId: NodeId; readonly message: string; readonly atMs: number } | null = null

  constructor(log: Logger, clock: Clock, isKnown: (nodeId: NodeId) => boolean) {
    this.#log = new RateLimitedLog(log, clock)
    this.#isKnown = isKnown
    this.#clock = clock
  }

  /** The notes for the health report: one if a node of another cluster has connected recently. */
  get notes(): readonly ClusterNote[] {
    if (this.#foreign === null || this.#clock.monotonicMs() - this.#foreign.atMs > foreignMs) return []
    return [{ code: 'FOREIGN_CLUSTER', message: this.#foreign.message }]
  }

  /** Reports a recent mismatch of secrets in health. Every node's report then names it, even if that node has both. */
  get problems(): readonly NodeProblem[] {
    if (this.#otherSecret === null || this.#clock.monotonicMs() - this.#otherSecret.atMs > foreignMs) return []
    return [{ code: 'NODE_UNREACHABLE', message: this.#otherSecret.message, places: [], total: 0 }]
  }

  /** Records a mismatch of secrets. Call it only for nodes that this one dialled, since any caller can claim an id. */
  noteOtherSecret(nodeId: NodeId, message: string): void {
    this.#otherSecret = { nodeId, message, atMs: this.#clock.monotonicMs() }
  }

  /** Called at the end of each incoming handshake. Remembers the connecting node if it belongs to another cluster. */
  noteCaller(greeting: HandshakeResult, self: NodeFacts, host: string): void {
    const peer = greeting.is === 'agreed' ? greeting.agreement.peer : greeting.is === 'refused' ? greeting.peer : null
    if (peer?.clusterId == null || self.clusterId === null || peer.clusterId === self.clusterId) return
    const caller = `node ${peer.nodeId} of another cluster (${topicIdText(peer.clusterId)}) at ${host}`
    const message = `node ${self.nodeId} is called by ${caller}, which expects one of its own nodes at this address: check --peers and --join in both clusters, and which one your clients use`
    this.#foreign = { message, atMs: this.#clock.monotonicMs() }
  }

  /** Logs a problem with a peer, only once per `kind` for a known node. `kind` must come from a small fixed set. */
  say(nodeId: NodeId | null, kind: string, sentence: string): void {
    if (nodeId !== null && this.#isKnown(nodeId) && !this.#said.has(nodeId)) this.#said.set(nodeId, new Set())
    const said = nodeId === null ? undefined : this.#said.get(nodeId)
    if (said?.has(kind)) return
    said?.add(kind)
    this.#log.warn(said === undefined ? kind : `${kind} ${nodeId}`, { component: 'peers' }, sentence)
  }

  /** Called when the node's connection works, so that its next problem is logged again. */
  forget(nodeId: NodeId): void {
    this.#said.delete(nodeId)
    if (this.#otherSecret?.nodeId === nodeId) this.#otherSecret = null
  }
}
