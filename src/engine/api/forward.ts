/**
 * Requests of doors that do not speak Kafka's protocol, sent on to the node that has to carry them out: as Kafka's clients would send
 * them, over the connections between nodes. When that node is gone, or leads no more, the next one is asked.
 *
 * A request may reach two nodes, or one twice: what changes something must stand that.
 */
import { TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { type Rope, sliceRope } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import type { Calls } from '../../io/network.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import type { Storage } from './storage.ts'

export interface ForwardParts {
  readonly storage: Pick<Storage, 'onChange' | 'nodeId' | 'isLeased'>
  readonly clock: Clock
  readonly calls: Calls
}

export interface Forwarded<A extends Api> {
  readonly api: A
  readonly body: (leader: NodeId) => Draft<A['request']>
  /** Who has to do it, as far as this node knows: -1 where nobody does. */
  readonly leader: () => NodeId
  /** Whether the answer is one of a node that does not lead any more, or not yet. */
  readonly hasMoved: (answer: Body<A['response']>) => boolean
  readonly waitMs: number
}

/** What became of a request. `unknown`: it may have arrived. */
export type Fate = 'arrived' | 'unsent' | 'unknown'

/** Nobody who could do it has answered for so long; within it a new leader is found where there can be one. */
const leaderlessMsMax = 1_900
/** A node that lets an answer wait is asked so often whether it is there at all. */
const checkMs = 500
const retryMs = 20
const clientId = 'tidelog'

export class Forwarder {
  readonly #parts: ForwardParts

  constructor(parts: ForwardParts) {
    this.#parts = parts
  }

  /** Null when nobody did it in time; then it may have been done all the same. */
  async ask<A extends Api>(request: Forwarded<A>): Promise<Body<A['response']> | null> {
    const { clock } = this.#parts
    const endMs = clock.monotonicMs() + request.waitMs
    /** Since when there has been nobody who could do it, but for this one, which did not answer. */
    let leaderlessMs: number | null = null
    let silent: NodeId | null = null
    for (;;) {
      const leader = request.leader()
      const beganMs = clock.monotonicMs()
      if (leader >= 0 && leader !== silent) leaderlessMs = null
      const untilMs = Math.min(endMs, (leaderlessMs ?? endMs) + leaderlessMsMax)
      // Who was silent is asked again when it is there again.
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

  /** Asks one node once; null when it does not answer in time. */
  askNode<A extends Api>(
    nodeId: NodeId,
    api: A,
    body: Draft<A['request']>,
    waitMs: number,
    version = newestOf(api),
  ): Promise<Body<A['response']> | null> {
    return this.#call(nodeId, api, version, body, waitMs)
  }

  /** Sends a request once, whose response only confirms its arrival. */
  async tellNode<A extends Api>(nodeId: NodeId, api: A, body: Draft<A['request']>, waitMs: number): Promise<Fate> {
    const frame = frameOf(api, newestOf(api), body)
    try {
      await this.#parts.calls.call(nodeId, frame, waitMs)
      return 'arrived'
    } catch (error) {
      return error instanceof TidelogError && error.code === 'OVERLOADED' ? 'unsent' : 'unknown'
    }
  }

  /** This node is not, where it cannot be sure that it leads: what waits for others may wait for ever. */
  async #isThere(nodeId: NodeId, waitMs: number): Promise<boolean> {
    const { storage } = this.#parts
    if (nodeId === storage.nodeId) return storage.isLeased
    return (await this.#call(nodeId, apis.apiVersions, 0, {}, Math.min(waitMs, checkMs))) !== null
  }

  /** Null when the node is gone, or another leads. */
  async #attempt<A extends Api>(
    leader: NodeId,
    request: Forwarded<A>,
    leftMs: number,
  ): Promise<Body<A['response']> | null> {
    const { storage, clock } = this.#parts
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
        this.#call(leader, request.api, newestOf(request.api), request.body(leader), leftMs),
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
  ): Promise<Body<A['response']> | null> {
    const frame = frameOf(api, version, body)
    let answer: Rope
    try {
      // Time may have run out on the way here.
      answer = await this.#parts.calls.call(to, frame, Math.max(timeoutMs, 0))
    } catch {
      return null
    }
    return decodeResponse(api, version, answer).body
  }

  async #untilMoved(leaderOf: () => NodeId, former: NodeId, waitMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const unsubscribe = this.#parts.storage.onChange(() => {
      if (leaderOf() !== former) resolve()
    })
    const timer = this.#parts.clock.setTimer(waitMs, resolve)
    await promise
    unsubscribe()
    timer.cancel()
  }
}

function frameOf<A extends Api>(api: A, version: number, body: Draft<A['request']>): Rope {
  const whole = encodeRequest(api, version, { correlationId: 0, clientId }, body)
  return sliceRope(whole, frameLengthBytes, whole.length)
}

function newestOf({ request }: Api): number {
  return request.versions[1]
}
