/**
 * Proposals of metadata commands: any node proposes, the Raft leader decides, and every node sees the outcome in the
 * log. A request keeps its id however often and to whichever node it is sent, so it is applied once.
 */

import type { NodeId, TopicId } from '../base/ids.ts'
import type { Chain } from '../chain/core.ts'
import type { ChainCommand, ProposalOutcome } from '../chain/events.ts'
import { type Command, encodeCommand } from '../cluster/commands.ts'
import { randomId } from '../cluster/identity.ts'
import { rememberedOutcomesMax } from '../cluster/metadata.ts'
import { isTooOld, type Outcome } from '../cluster/outcome.ts'
import type { PeerMessage } from './peer-messages.ts'
import type { RaftDriver } from './raft-driver.ts'
import { PendingMetadataRequests, type Request, type RequestFailure } from './requests.ts'
import { draw, type NodeView } from './view.ts'

type Propose = Extract<PeerMessage, { type: 'propose' }>

type OnOutcome = (outcome: ProposalOutcome) => void

interface ChainRequest {
  readonly id: TopicId
  /** How many metadata commands this node had applied when it first sent the request. */
  readonly seen: number
}

/** When this many proposals of the replication state machine are remembered, the finished ones are removed. */
const chainRequestsMax = 1000
/**
 * The most proposals of the replication state machines in flight, over all nodes. Further ones wait at their nodes,
 * because the metadata refuses a command that more than `rememberedOutcomesMax` others have overtaken.
 */
const inFlightMax = rememberedOutcomesMax / 2
/** Each node's minimum share of `inFlightMax`. The nodes of a large cluster seldom all have work at once. */
const inFlightPerNodeMin = 32

export class MetadataProposals {
  readonly #node: NodeView
  readonly #raft: RaftDriver
  readonly #requests: PendingMetadataRequests
  /** For each request that this leader accepted from another node, the node to notify of the outcome. */
  readonly #origins = new Map<TopicId, NodeId>()
  /**
   * Requests that are in this leader's log but not applied yet. A retry of one is not appended again, and sees the same
   * outcome.
   */
  readonly #logged = new Set<TopicId>()
  readonly #ofChain = new Map<number, ChainRequest>()
  /** The state machine's proposals that are sent and have no result yet, and those that wait for one of these. */
  readonly #inFlight = new Set<number>()
  readonly #unsent = new Map<number, () => void>()
  #sweepAt = chainRequestsMax
  /** Counts the snapshots that were installed in place of entries that this node never saw. */
  #snapshots = 0

  constructor(node: NodeView, raft: RaftDriver) {
    this.#node = node
    this.#raft = raft
    this.#requests = new PendingMetadataRequests(node.settings.proposeTimeoutMs, (request, to) =>
      this.#send(request, to),
    )
  }

  /** Whether no request is waiting for a response. */
  get isEmpty(): boolean {
    return this.#requests.isEmpty
  }

  newId(): TopicId {
    return randomId(this.#node.ports.random)
  }

  /**
   * Proposes a metadata command for callers outside `node/`. `onEnd` is called when the command is applied on this
   * node, or when it times out.
   *
   * `onEnd` never gets the refusal "too old", which means only that the request can no longer be deduplicated. If this
   * node has applied every entry since the request, the command was not among them and all retries would be refused
   * too, so it is proposed again under a new id. If a snapshot has replaced those entries, the outcome is unknown and a
   * timeout is reported.
   */
  propose(command: Command, timeoutMs: number, onEnd: Request['onEnd'], id = this.newId()): void {
    const deadlineMs = this.#nowMs + timeoutMs
    const snapshots = this.#snapshots
    const onResult: Request['onEnd'] = result => {
      if (typeof result === 'string' || !isTooOld(result)) onEnd(result)
      else if (snapshots !== this.#snapshots || this.#nowMs >= deadlineMs) onEnd('TIMED_OUT')
      else this.propose(command, deadlineMs - this.#nowMs, onEnd, successorOf(id))
    }
    this.ask({ id, command, seen: this.#node.metadata.applied, answeredBy: 'log', timeoutMs, onEnd: onResult })
  }

  /**
   * Proposes a command of the controller without waiting for the outcome. The controller checks the state later and
   * proposes again if needed.
   */
  tell(command: Command): void {
    const { proposeTimeoutMs: timeoutMs } = this.#node.settings
    const seen = this.#node.metadata.applied
    this.ask({ id: this.newId(), command, seen, answeredBy: 'leader', timeoutMs, onEnd: () => {} })
  }

  ask(wish: {
    readonly id: TopicId
    readonly command: Command
    readonly seen: number
    readonly answeredBy: Request['answeredBy']
    readonly timeoutMs: number
    readonly onEnd: Request['onEnd']
    readonly isForLate?: boolean
  }): void {
    const { id, answeredBy, onEnd, isForLate = false } = wish
    const nowMs = this.#nowMs
    const command = encodeCommand(wish.command, id, wish.seen)
    this.#requests.ask({ id, command, answeredBy, deadlineMs: nowMs + wish.timeoutMs, onEnd, isForLate }, nowMs)
  }

  /**
   * Proposes a command of the replication state machine. The same `proposal` number maps to the same request id for as
   * long as the state machine may retry it.
   */
  forChain(chain: Chain, proposal: number, command: ChainCommand, onOutcome: OnOutcome): void {
    const send = () => {
      if (chain.undecided.has(proposal)) this.#sendForChain(chain, proposal, command, onOutcome)
    }
    if (this.#inFlight.has(proposal)) send()
    else this.#unsent.set(proposal, send)
    this.#sendUnsent()
  }

  #sendUnsent(): void {
    const limit = Math.max(inFlightMax / this.#node.metadata.nodes.size, inFlightPerNodeMin)
    for (const [proposal, send] of this.#unsent) {
      if (this.#inFlight.size >= limit) return
      this.#unsent.delete(proposal)
      send()
    }
  }

  #sendForChain(chain: Chain, proposal: number, command: ChainCommand, onOutcome: OnOutcome): void {
    if (this.#ofChain.size >= this.#sweepAt) this.#forgetEnded(chain)
    this.#inFlight.add(proposal)
    const known = this.#ofChain.get(proposal) ?? { id: this.newId(), seen: this.#node.metadata.applied }
    this.#ofChain.set(proposal, known)
    this.ask({
      ...known,
      command: fromChain(command, this.#node.ports.clock.nowMs()),
      answeredBy: 'leader',
      timeoutMs: this.#node.settings.proposeTimeoutMs,
      isForLate: true,
      onEnd: result => {
        this.#inFlight.delete(proposal)
        onOutcome(toChain(result))
        this.#sendUnsent()
      },
    })
  }

  /** Handles a proposal that came over the network, or one of this leader's own. */
  take(message: Propose): void {
    const { requestId, origin, hops, command } = message
    const { isLeader, leader, peer } = this.#node
    if (isLeader) {
      if (origin !== peer.nodeId) this.#origins.set(requestId, origin)
      if (this.#logged.has(requestId)) return
      this.#logged.add(requestId)
      this.#raft.propose(command, reason => {
        this.#logged.delete(requestId)
        this.#origins.delete(requestId)
        if (origin === peer.nodeId) this.#requests.refused(requestId, reason === 'overloaded', this.#nowMs)
      })
    } else if (hops === 0 && leader !== null && leader !== peer.nodeId) {
      this.#node.tell(leader, { ...message, hops: 1 })
    }
  }

  /** Called when a command has been applied on this node. */
  applied(id: TopicId, outcome: Outcome): void {
    this.#requests.applied(id, outcome)
    this.#logged.delete(id)
    if (this.#origins.size === 0) return
    const origin = this.#origins.get(id)
    if (origin === undefined) return
    this.#origins.delete(id)
    const recordedIncarnation = this.#node.metadata.recordedIncarnation(origin)
    this.#node.tell(origin, { type: 'proposed', requestId: id, outcome, recordedIncarnation })
  }

  answered({ requestId, outcome }: Extract<PeerMessage, { type: 'proposed' }>): void {
    this.#requests.answered(requestId, outcome)
  }

  restored(): void {
    this.#snapshots++
    this.#requests.restored(this.#node.metadata.outcomes)
  }

  /**
   * Resends all pending requests. Called when the leader has changed, or when node `to` has connected and may know the
   * leader.
   */
  askAgain(to: NodeId | null = null): void {
    this.#requests.askAgain(this.#nowMs, to)
  }

  retire(): void {
    this.#logged.clear()
    this.#origins.clear()
  }

  tick(nowMs: number): void {
    this.#requests.tick(nowMs)
  }

  close(): void {
    this.#unsent.clear()
    this.#requests.close()
  }

  get #nowMs(): number {
    return this.#node.ports.clock.monotonicMs()
  }

  #send({ id: requestId, command }: Request, to: NodeId | null): void {
    const { isLeader, leader, isRegistered, others, peer } = this.#node
    const message: Propose = { type: 'propose', requestId, command, origin: peer.nodeId, hops: 0 }
    if (isLeader) this.take(message)
    else if ((leader ?? to) !== null) this.#node.tell((leader ?? to) as NodeId, message)
    // An unregistered node is not told who the leader is, so it sends to all nodes; one of them will know.
    else if (!isRegistered) for (const other of others) this.#node.tell(other, message)
    else if (others.length > 0) this.#node.tell(others[draw(this.#node, others.length)] as NodeId, message)
  }

  #forgetEnded({ writers, recoveries, repairs, removals }: Chain): void {
    const waiting = new Set<number>()
    const note = (proposal: { readonly number: number } | null | undefined) => {
      if (proposal != null) waiting.add(proposal.number)
    }
    for (const writer of writers.values()) note(writer.roll?.proposal)
    for (const work of [recoveries, repairs, removals]) for (const { proposal } of work.values()) note(proposal)
    for (const proposal of this.#ofChain.keys()) if (!waiting.has(proposal)) this.#ofChain.delete(proposal)
    this.#sweepAt = Math.max(chainRequestsMax, 2 * this.#ofChain.size)
  }
}

/**
 * Derives a retry's new id deterministically: nodes that proposed under the same id must also retry under the same id.
 */
function successorOf(id: TopicId): TopicId {
  const head = (Number.parseInt(id.slice(0, 4), 16) + 1) % 0x10000
  return `${head.toString(16).padStart(4, '0')}${id.slice(4)}` as TopicId
}

function toChain(result: Outcome | RequestFailure): ProposalOutcome {
  if (typeof result === 'string') return { kind: 'unknown' }
  return result.ok ? { kind: 'done', value: result.value } : { kind: 'refused', error: result.error }
}

/** Converts a command of the replication state machine (`chain/`) to a metadata command, adding the current time. */
export function fromChain(command: ChainCommand, nowMs: number): Command {
  const { partition: id, ...rest } = command
  return { ...rest, topicId: id.topicId, partition: id.index, nowMs } as Command
}
