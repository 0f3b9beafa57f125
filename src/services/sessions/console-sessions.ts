/**
 * The console's sessions, which every node of a cluster has in memory. A node exchanges changes with the other nodes at
 * each login and logout, and once a second while it knows of any session. Nothing is stored.
 */

import type { NodeId } from '../../base/ids.ts'
import { internalHandler } from '../../broker/request/handler.ts'
import type { ClusterNode, Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { type FailureSources, ServiceLifetime } from '../../io/lifetime.ts'
import type { Random } from '../../io/random.ts'
import {
  type OpenSession,
  type Proof,
  type Session,
  SessionMap,
  sessionBounds,
  sessionIdOf,
} from '../../security/sessions.ts'
import type { AskNode } from '../../wire/internal/peer-api.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { exchangeSessionsApi, packed } from './messages.ts'

export interface ConsoleSessionsDeps {
  readonly storage: Pick<Storage, 'nodeId' | 'isCutOff'> & {
    nodes(): readonly Pick<ClusterNode, 'nodeId' | 'isUp'>[]
  }
  readonly clock: Clock
  readonly random: Random
  /** The other nodes that this node has a connection to. */
  readonly connected: () => readonly NodeId[]
  readonly askNode: AskNode
  /** `connections.max.reauth.ms`; 0 for no limit. */
  readonly reauthMs: number
  readonly failureSources?: FailureSources
  readonly onFault: (error: unknown) => void
}

/** How far the exchange with another node has come. */
interface Peer {
  /** The id of that node's map, which is new after a restart. */
  tableId: string
  sent: number
  received: number
  /** When the last complete exchange began. */
  exchangedAtMs: number
  running: Promise<unknown>
  /** The exchange that begins after the running one. All callers share it. */
  next: Promise<boolean> | null
}

const intervalMs = 1_000
const waitMs = 1_000
/** After this long without an exchange, as after a stall or a network partition, this node may have missed a logout. */
const staleMs = 3_000
const pageEntriesMax = 200
/** Twice as many pages as a full map has. */
const pagesMax = (2 * (sessionBounds.sessionsMax + sessionBounds.endedMax)) / pageEntriesMax
/** How often `endAllOf` exchanges at most. Only a user who keeps logging in needs more than two rounds. */
const endingRoundsMax = 3

export class ConsoleSessions {
  readonly #lifetime: ServiceLifetime
  readonly #deps: ConsoleSessionsDeps
  readonly #map: SessionMap
  readonly #peers = new Map<NodeId, Peer>()
  #tableId: string | null = null

  constructor(deps: ConsoleSessionsDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock, deps.failureSources)
    this.#map = new SessionMap(deps.clock)
  }

  /** Starts a session. The secret is for the client; no node keeps it. */
  async begin({ login, keysHash }: Proof): Promise<{ readonly secret: string; readonly expiresAtMs: number }> {
    const { clock, random, reauthMs } = this.#deps
    const nowMs = clock.nowMs()
    const lifetimeMs = reauthMs > 0 ? Math.min(reauthMs, sessionBounds.lifetimeMsMax) : sessionBounds.lifetimeMsMax
    const expiresAtMs = Math.min(nowMs + lifetimeMs, login.expiresAtMs ?? Number.POSITIVE_INFINITY)
    const secret = random.bytes(32).toString('base64url')
    const { principal, groups, displayName } = login
    this.#map.merge([
      { id: sessionIdOf(secret), principal, groups, displayName, keysHash, expiresAtMs, usedAtMs: nowMs },
    ])
    await this.#exchangeWith(this.#reachable())
    return { secret, expiresAtMs }
  }

  /**
   * Returns the session and resets its idle timeout, or null if it has ended. `unknown` means that only other nodes can
   * have it, and that none has responded. A node that is cut off returns null instead, so that the user can log in.
   */
  async find(secret: string): Promise<Session | null | 'unknown'> {
    const id = sessionIdOf(secret)
    const freshMs = this.#map.has(id) ? this.#deps.clock.monotonicMs() - staleMs : Number.POSITIVE_INFINITY
    const isAnswered = await this.#exchangeWith(
      this.#reachable().filter(one => this.#peer(one).exchangedAtMs < freshMs),
    )
    if (this.#map.has(id) || isAnswered) return this.#map.use(id)
    return this.#others().length === 0 || this.#deps.storage.isCutOff ? null : 'unknown'
  }

  /** Like `find`, but by what this node knows now. */
  use(id: string): Session | null {
    return this.#map.use(id)
  }

  /** Ends the session. Returns false if there are other nodes, and none has confirmed that yet. */
  async end(session: Session): Promise<boolean> {
    this.#map.end(session)
    return (await this.#exchangeWith(this.#reachable())) || this.#others().length === 0
  }

  /** The open sessions of all nodes. The nodes in `unreached` may have others. */
  async list(): Promise<{ readonly sessions: readonly OpenSession[]; readonly unreached: readonly NodeId[] }> {
    const unreached = await this.#exchangeWithAll()
    return { sessions: this.#map.open(), unreached }
  }

  /**
   * Ends all sessions of a user. The nodes in `unreached` accept them until they are back, and keep those that only
   * they know.
   */
  async endAllOf(principal: string): Promise<{ readonly ended: number; readonly unreached: readonly NodeId[] }> {
    let ended = this.#map.endAllOf(principal)
    for (let round = 1; ; round++) {
      const unreached = await this.#exchangeWithAll()
      // The exchange may have brought sessions that this node did not know.
      const more = this.#map.endAllOf(principal)
      ended += more
      if (more === 0) return { ended, unreached }
      if (round === endingRoundsMax) return { ended, unreached: await this.#exchangeWithAll() }
    }
  }

  stop(): void {
    this.#lifetime.end()
  }

  readonly handlers = [
    internalHandler(exchangeSessionsApi, ({ tableId, after, entries, withGroups }) => {
      // Drawn at first use, because a draw at startup would change what every simulator seed does.
      this.#tableId ??= this.#deps.random.bytes(12).toString('base64')
      const changes = this.#map.changesAfter(tableId === this.#tableId ? after : 0, pageEntriesMax)
      this.#map.merge([...entries, ...withGroups])
      this.#keepExchanging()
      return { errorCode: kafkaErrors.NONE, tableId: this.#tableId, ...changes, ...packed(changes.entries) }
    }),
  ]

  /** The other nodes that are up. */
  #others(): NodeId[] {
    const { storage } = this.#deps
    return storage
      .nodes()
      .filter(({ nodeId, isUp }) => isUp && nodeId !== storage.nodeId)
      .map(({ nodeId }) => nodeId)
  }

  #reachable(): NodeId[] {
    const connected = this.#deps.connected()
    return this.#others().filter(nodeId => connected.includes(nodeId))
  }

  /** Returns the nodes that have not completed an exchange. One that counts as down may be cut off, and still serve. */
  async #exchangeWithAll(): Promise<NodeId[]> {
    const { storage } = this.#deps
    const reachable = this.#reachable()
    const others = storage.nodes().filter(({ nodeId }) => nodeId !== storage.nodeId)
    const missed = others.map(async ({ nodeId }) =>
      reachable.includes(nodeId) && (await this.#exchangeWith([nodeId])) ? [] : [nodeId],
    )
    return (await Promise.all(missed)).flat()
  }

  /** Returns whether any of the nodes has completed an exchange that began after this call. */
  async #exchangeWith(nodeIds: readonly NodeId[]): Promise<boolean> {
    const exchanges = nodeIds.map(nodeId => {
      const peer = this.#peer(nodeId)
      peer.next ??= peer.running.then(() => {
        const exchange = this.#exchange(nodeId, peer)
        peer.next = null
        peer.running = exchange.catch(() => {})
        return exchange
      })
      return peer.next
    })
    const isAnswered = (await Promise.all(exchanges)).includes(true)
    this.#keepExchanging()
    return isAnswered
  }

  async #exchange(nodeId: NodeId, peer: Peer): Promise<boolean> {
    const beganMs = this.#deps.clock.monotonicMs()
    for (let page = 0; page < pagesMax && !this.#lifetime.isOver; page++) {
      const { entries, through, hasMore } = this.#map.changesAfter(peer.sent, pageEntriesMax)
      const request = { tableId: peer.tableId, after: peer.received, ...packed(entries) }
      const response = await this.#deps.askNode(nodeId, exchangeSessionsApi, request, waitMs)
      if (response?.errorCode !== kafkaErrors.NONE) return false
      const hasRestarted = response.tableId !== peer.tableId
      peer.tableId = response.tableId
      peer.sent = hasRestarted ? 0 : through
      peer.received = response.through
      this.#map.merge([...response.entries, ...response.withGroups])
      if (hasRestarted || hasMore || response.hasMore) continue
      peer.exchangedAtMs = beganMs
      return true
    }
    return false
  }

  #peer(nodeId: NodeId): Peer {
    const peer = this.#peers.get(nodeId) ?? {
      tableId: '',
      sent: 0,
      received: 0,
      exchangedAtMs: Number.NEGATIVE_INFINITY,
      running: Promise.resolve(),
      next: null,
    }
    this.#peers.set(nodeId, peer)
    return peer
  }

  /** Brings restarted, new and reconnected nodes up to date, also while no browser is open. */
  #keepExchanging(): void {
    if (this.#map.size === 0) return
    this.#lifetime.schedule(intervalMs, () => {
      this.#map.trim()
      this.#keepExchanging()
      this.#exchangeWith(this.#reachable()).then(
        () => this.#lifetime.noteRun('exchange of console sessions'),
        error => {
          // Without sessions no further exchange follows, whose success could end the report.
          this.#lifetime.noteRun('exchange of console sessions', this.#map.size > 0 ? error : undefined)
          this.#deps.onFault(error)
        },
      )
    })
  }
}
