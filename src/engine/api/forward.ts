/**
 * Forwards requests to the node that must handle them, for example on behalf of HTTP, text or embedded clients. They
 * travel as Kafka requests over the connections between nodes. If that node is down or no longer the leader, the
 * request goes to its successor.
 *
 * A request may reach two nodes, or one node twice, so requests that change state must be idempotent.
 */
import { TidelogError } from '../../base/errors.ts'
import type { NodeId, TopicId } from '../../base/ids.ts'
import { type Rope, sliceRope } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import type { Calls } from '../../io/network.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { kafkaErrorName, leaderMoved } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import type { Storage } from './storage.ts'

export interface ForwardDeps {
  readonly storage: Pick<Storage, 'onChange' | 'nodeId' | 'isLeased' | 'topicById' | 'nodes'>
  readonly clock: Clock
  /** Null on a standalone broker. */
  readonly calls: Calls | null
  readonly groups: { readonly hasTopic: boolean; coordinatorOf(groupId: string): NodeId }
  /** Calls this node's handler without encoding the request. */
  readonly handleHere: (api: Api, body: unknown) => unknown
}

/**
 * When this node calls a handler directly. Otherwise it forwards the request, even to itself, because the forwarder
 * waits while the target moves. `when leading` includes a target without a leader, so the handler refuses at once.
 */
export type DirectCall = 'when standalone' | 'when leading' | 'when leading with a lease'

export interface Route<A extends Api> {
  readonly direct: DirectCall
  readonly waitMs: number
  /** See `Forwarded`. By default, every response is final. */
  readonly hasMoved?: (answer: Body<A['response']>) => boolean
  /** Replaces the direct call of the handler. */
  readonly here?: () => Promise<Body<A['response']>>
}

/** Null if the target did not respond in time. The request may still have been executed. */
export type Answer<A extends Api> = Promise<Body<A['response']> | null>

export interface Forwarded<A extends Api> {
  readonly api: A
  readonly body: (leader: NodeId) => Draft<A['request']>
  /** The node that must handle the request according to this node's metadata; -1 if there is none. */
  readonly leader: () => NodeId
  /** Whether the response says that the node is no longer, or not yet, the leader. */
  readonly hasMoved: (answer: Body<A['response']>) => boolean
  readonly waitMs: number
}

/** Whether a request was delivered. `unknown` means that it may have arrived. */
export type DeliveryStatus = 'arrived' | 'unsent' | 'unknown'

/**
 * A request fails after this long without a responding leader. That is enough to elect a new leader if one is
 * available.
 */
const leaderlessMsMax = 1_900
/** While a response is outstanding, the target node is pinged at this interval. */
const checkMs = 500
const retryMs = 20
const clientId = 'tidelog'
const staysPut = () => false

/** A `hasMoved` for responses with one error code. */
export const hasErrorAmong = (errors: ReadonlySet<KafkaErrorName>) => (answer: unknown) =>
  errors.has(kafkaErrorName((answer as { errorCode: number }).errorCode))

export class RequestForwarder {
  readonly #deps: ForwardDeps

  constructor(deps: ForwardDeps) {
    this.#deps = deps
  }

  get isStandalone(): boolean {
    return this.#deps.calls === null
  }

  /** For work that must stay on this node: its handlers refuse what it does not lead. */
  asStandalone(): RequestForwarder {
    return new RequestForwarder({ ...this.#deps, calls: null })
  }

  isDirect(rule: DirectCall, target: NodeId): boolean {
    const { storage } = this.#deps
    if (this.isStandalone) return true
    if (rule === 'when leading') return target === storage.nodeId || target < 0
    return rule === 'when leading with a lease' && target === storage.nodeId && storage.isLeased
  }

  /** -1 if the partition was deleted or has no leader. The controller learns that a client waits for a missing leader. */
  leaderOf(topicId: TopicId, index: number): NodeId {
    const partition = this.#deps.storage.topicById(topicId)?.partitions[index]
    partition?.expedite()
    return partition?.leader ?? (-1 as NodeId)
  }

  /** Whether to retry after a leader's error: the leader has moved, or its metadata lacks a topic that this node has. */
  isLeaderStale(topicId: TopicId, error: KafkaErrorName): boolean {
    if (leaderMoved.has(error)) return true
    const isUnknown = error === 'UNKNOWN_TOPIC_ID' || error === 'UNKNOWN_TOPIC_OR_PARTITION'
    return isUnknown && this.#deps.storage.topicById(topicId) !== undefined
  }

  /** This node if the offsets topic does not exist yet, because the handler then creates it. */
  coordinatorOf(groupId: string): NodeId {
    const { groups, storage } = this.#deps
    return groups.hasTopic ? groups.coordinatorOf(groupId) : storage.nodeId
  }

  askLeader<A extends Api>(
    topicId: TopicId,
    partition: number,
    api: A,
    body: Body<A['request']>,
    route: Route<A>,
  ): Answer<A> {
    return this.route(() => this.leaderOf(topicId, partition), api, body, route)
  }

  askCoordinator<A extends Api>(groupId: string, api: A, body: Body<A['request']>, route: Route<A>): Answer<A> {
    return this.route(() => this.coordinatorOf(groupId), api, body, route)
  }

  /** A direct call fills in no defaults, so the body has all fields, and the handler must return all that are read. */
  route<A extends Api>(
    leader: () => NodeId,
    api: A,
    body: Body<A['request']>,
    { direct, waitMs, hasMoved = staysPut, here }: Route<A>,
  ): Answer<A> {
    if (this.isDirect(direct, leader()))
      return here?.() ?? (Promise.resolve(this.#deps.handleHere(api, body)) as Answer<A>)
    return this.ask({ api, body: () => body as Draft<A['request']>, leader, hasMoved, waitMs })
  }

  /** Asks all other nodes that are up, without retries. The result has those that responded. */
  async askOthers<A extends Api>(api: A, body: Draft<A['request']>, waitMs: number) {
    const { storage } = this.#deps
    const answers = new Map<NodeId, Body<A['response']>>()
    const asking = storage.nodes().map(async ({ nodeId, isUp }) => {
      const answer = isUp && nodeId !== storage.nodeId ? await this.askNode(nodeId, api, body, waitMs) : null
      if (answer !== null) answers.set(nodeId, answer)
    })
    await Promise.all(asking)
    return answers
  }

  /** Returns null if no leader responded in time. The request may still have been executed. */
  async ask<A extends Api>(request: Forwarded<A>): Answer<A> {
    const { clock } = this.#deps
    const endMs = clock.monotonicMs() + request.waitMs
    /**
     * The time since which no leader has responded. It is reset when a node other than `silent`, the one that last
     * failed, becomes the leader.
     */
    let leaderlessMs: number | null = null
    let silent: NodeId | null = null
    for (;;) {
      const leader = request.leader()
      const beganMs = clock.monotonicMs()
      if (leader >= 0 && leader !== silent) leaderlessMs = null
      const untilMs = Math.min(endMs, (leaderlessMs ?? endMs) + leaderlessMsMax)
      // Resend to a node that failed before only once it responds to a ping.
      const isThere = leader >= 0 && (leader !== silent || (await this.#isThere(leader, untilMs - beganMs)))
      const answer = isThere ? await this.#attempt(leader, request, endMs - clock.monotonicMs()) : null
      if (answer !== null && !request.hasMoved(answer)) return answer
      const nowMs = clock.monotonicMs()
      leaderlessMs ??= Math.max(beganMs, nowMs - 2 * checkMs)
      silent = leader
      const leftMs = Math.min(endMs, leaderlessMs + leaderlessMsMax) - nowMs
      if (leftMs <= 0) return null
      await this.#untilMoved(request.leader, leader, Math.min(retryMs, leftMs))
    }
  }

  /** Sends a request to one node, without retries. Returns null if the node does not respond in time. */
  askNode<A extends Api>(
    nodeId: NodeId,
    api: A,
    body: Draft<A['request']>,
    waitMs: number,
    version = api.versions[1],
  ): Answer<A> {
    return this.#call(nodeId, api, version, body, waitMs)
  }

  /** Sends a request without retries. The response only confirms that it arrived. */
  async tellNode<A extends Api>(
    nodeId: NodeId,
    api: A,
    body: Draft<A['request']>,
    waitMs: number,
  ): Promise<DeliveryStatus> {
    if (this.#deps.calls === null) return 'unsent'
    const frame = frameOf(api, api.versions[1], body)
    try {
      await this.#deps.calls.call(nodeId, frame, waitMs)
      return 'arrived'
    } catch (error) {
      return error instanceof TidelogError && error.code === 'OVERLOADED' ? 'unsent' : 'unknown'
    }
  }

  /**
   * Whether a node is reachable. This node counts as unreachable without a lease, because a request that waits for
   * other nodes might then wait forever.
   */
  async #isThere(nodeId: NodeId, waitMs: number): Promise<boolean> {
    const { storage } = this.#deps
    if (nodeId === storage.nodeId) return storage.isLeased
    return (await this.#call(nodeId, apis.apiVersions, 0, {}, Math.min(waitMs, checkMs))) !== null
  }

  /** Sends the request once. Returns null if the node is unreachable or the leader changes. */
  async #attempt<A extends Api>(leader: NodeId, request: Forwarded<A>, leftMs: number): Answer<A> {
    const { storage, clock } = this.#deps
    const { promise: over, resolve: end } = Promise.withResolvers<null>()
    const unsubscribe = storage.onChange(() => {
      if (request.leader() !== leader) end(null)
    })
    let isUnderWay = true
    const check = async () => {
      if (!(await this.#isThere(leader, checkMs))) end(null)
      else if (isUnderWay) timer = clock.setTimer(checkMs, check)
    }
    let timer = clock.setTimer(checkMs, check)
    try {
      return await Promise.race([
        this.#call(leader, request.api, request.api.versions[1], request.body(leader), leftMs),
        over,
      ])
    } finally {
      isUnderWay = false
      timer.cancel()
      unsubscribe()
    }
  }

  async #call<A extends Api>(
    to: NodeId,
    api: A,
    version: number,
    body: Draft<A['request']>,
    timeoutMs: number,
  ): Answer<A> {
    if (this.#deps.calls === null) return null
    const frame = frameOf(api, version, body)
    let answer: Rope
    try {
      // Clamp the timeout to 0, because the caller's deadline may already have passed.
      answer = await this.#deps.calls.call(to, frame, Math.max(timeoutMs, 0))
    } catch {
      return null
    }
    return decodeResponse(api, version, answer).body
  }

  async #untilMoved(leaderOf: () => NodeId, former: NodeId, waitMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const unsubscribe = this.#deps.storage.onChange(() => {
      if (leaderOf() !== former) resolve()
    })
    const timer = this.#deps.clock.setTimer(waitMs, resolve)
    await promise
    unsubscribe()
    timer.cancel()
  }
}

function frameOf<A extends Api>(api: A, version: number, body: Draft<A['request']>): Rope {
  const whole = encodeRequest(api, version, { correlationId: 0, clientId }, body)
  return sliceRope(whole, frameLengthBytes, whole.length)
}
