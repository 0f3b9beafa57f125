/**
 * Sends this node's forwarded requests (calls) to other nodes, and serves theirs. Each call and each response travels
 * as one frame in a Deliver request (`outbox.ts`). A call is executed at most once; without a response, the caller
 * cannot know whether it was executed.
 */

import type { NodeId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { crc32cOfRope, emptyRope, type Rope, sliceRope } from '../../base/rope.ts'
import type { DeliveryStatus } from '../../engine/api/forward.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { sleep, type Timer } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { within } from '../../io/waits.ts'
import type { Api } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { type ConnectionContext, peerConnection } from '../request/context.ts'
import { type Delivery, frameKinds, isCall } from './messages.ts'
import { ForwardedCallSender, type ForwardedCallSenderDeps } from './outbox.ts'

/** Executes a request. Order-sensitive work must happen synchronously. Resolves to null on failure. */
export type Serve = (
  frame: Rope,
  connection: ConnectionContext,
) => Promise<(Rope & { readonly release?: () => void }) | null>

/** The outcome of a call that was certainly not executed. */
export const unsent = 'unsent'

export interface ForwardedCallTransportDeps extends ForwardedCallSenderDeps {
  readonly storage: Pick<Storage, 'nodes' | 'onChange'>
  /**
   * Returns a call id. Ids must differ from those of this node's earlier processes, so that a stale response matches no
   * call.
   */
  readonly nextId: () => number
  readonly serve: Serve
}

interface CallOptions {
  readonly timeoutMs: number
  readonly kind: 'call' | 'ordered' | 'direct'
  /** If true, a graceful shutdown of this node waits for the response, because clients handle a lost response badly. */
  readonly delaysStop?: boolean
}

interface Waiting {
  readonly to: NodeId
  readonly incarnation: number | undefined
  readonly resolve: (response: Rope | typeof unsent | null) => void
  readonly timer: Timer
  /** The call's promise if a graceful shutdown must wait for the response, otherwise null. */
  readonly awaited: Promise<unknown> | null
}

const waitingMax = 100_000
const servedBytesMax = 256 << 20
/** Estimated memory overhead of a call, in addition to its bytes. */
const callBytes = 2048
const getTriesMax = 3
const getMsMax = 1500
const retryMs = 50
/**
 * Smaller responses carry hardly any records, so they go over the network at once and never through the object store.
 */
const bulkBytesMin = 256
/** A node that could not be reached counts as unreachable for this long after the latest attempt. */
const failureMemoryMs = 1000

export class ForwardedCallTransport {
  readonly #lifetime: ServiceLifetime
  readonly #deps: ForwardedCallTransportDeps
  readonly #outbox: ForwardedCallSender
  readonly #waiting = new Map<number, Waiting>()
  /** By sender, a promise that resolves when all its ordered calls so far have started. */
  readonly #begun = new Map<NodeId, Promise<void>>()
  /** By live node, the times of the first and the latest failed send since the last successful one. */
  readonly #failures = new Map<NodeId, { readonly firstMs: number; lastMs: number }>()
  #servedBytes = 0

  constructor(deps: ForwardedCallTransportDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#outbox = new ForwardedCallSender(deps)
    this.#lifetime.onEnd(deps.storage.onChange(() => this.#forgetEndedNodes()))
  }

  /** The longest time for which sends to any live node have been failing. */
  get unreachableMs(): number {
    const sinceMs = this.#deps.clock.monotonicMs() - failureMemoryMs
    let longestMs = 0
    for (const { firstMs, lastMs } of this.#failures.values())
      if (lastMs > sinceMs) longestMs = Math.max(longestMs, lastMs - firstMs)
    return longestMs
  }

  /**
   * Sends a call. Returns null if there is no response, or `unsent` if the call was certainly not executed. The target
   * node starts `ordered` calls in the order in which they were made, and likewise `direct` calls, but some may be
   * lost.
   */
  async call<A extends Api>(
    to: NodeId,
    api: A,
    body: Draft<A['request']>,
    { timeoutMs, kind, delaysStop = false }: CallOptions,
  ): Promise<Body<A['response']> | typeof unsent | null> {
    const { clock, storage, nextId } = this.#deps
    const whole = encodeRequest(api, 0, { correlationId: 0, clientId: null }, body)
    const isFull = this.#waiting.size >= waitingMax || (this.#outbox.isFull && whole.length > callBytes)
    if (this.#lifetime.isOver || isFull) return unsent
    const id = nextId()
    const { promise, resolve } = Promise.withResolvers<Rope | typeof unsent | null>()
    const incarnation = storage.nodes().find(({ nodeId }) => nodeId === to)?.incarnation
    const timer = clock.setTimer(timeoutMs, () => this.#settle(id, null))
    this.#waiting.set(id, { to, incarnation, resolve, timer, awaited: delaysStop ? promise : null })
    const onDone = (fate: DeliveryStatus) => {
      this.#noteFate(to, fate)
      if (fate !== 'arrived') this.#settle(id, fate === 'unsent' ? unsent : null)
    }
    const frame = { id, kind: frameKinds[kind], bytes: sliceRope(whole, frameLengthBytes, whole.length), onDone }
    if (kind === 'ordered') this.#outbox.sendBulk(to, frame)
    else this.#outbox.sendNow(to, frame)
    const response = await promise
    return response === null || response === unsent ? response : decodeResponse(api, 0, response).body
  }

  #noteFate(to: NodeId, fate: DeliveryStatus): void {
    if (fate === 'arrived') return void this.#failures.delete(to)
    const nowMs = this.#deps.clock.monotonicMs()
    const known = this.#failures.get(to)
    if (known === undefined) this.#failures.set(to, { firstMs: nowMs, lastMs: nowMs })
    else known.lastMs = nowMs
  }

  receive(delivery: Delivery): void {
    const from = delivery.from as NodeId
    const { frames } = delivery
    if (delivery.avoidsStore) this.#outbox.avoidStore(from)
    const calls = frames.filter(({ kind }) => isCall(kind))
    const cost = calls.reduce((sum, { length }) => sum + length + callBytes, 0)
    const isRefused =
      this.#lifetime.isOver || (cost > 0 && this.#servedBytes >= withinBudget('ceiling', servedBytesMax))
    this.#servedBytes += cost
    const loading = isRefused ? null : (delivery.bytes ?? this.#load(delivery))
    const isOrdered = calls.some(({ kind }) => kind === frameKinds.ordered)
    const turn = isOrdered ? this.#begun.get(from) : undefined
    const begun = Promise.all([loading, turn]).then(([bytes]) => this.#take(from, frames, bytes))
    if (isOrdered) this.#begun.set(from, begun)
  }

  /** Waits for the responses that a graceful shutdown must not lose (`delaysStop`). */
  async finish(waitMs: number): Promise<void> {
    const awaited = [...this.#waiting.values()].flatMap(one => one.awaited ?? [])
    if (awaited.length > 0) await within(this.#deps.clock, waitMs, Promise.all(awaited))
  }

  close(): void {
    this.#lifetime.end()
    this.#outbox.close()
    for (const id of [...this.#waiting.keys()]) this.#settle(id, null)
  }

  /**
   * Reads the frames that another node has sent through the object store. Returns null if the store does not return the
   * right bytes after a few tries.
   */
  async #load({ object, position, crc32c, frames }: Delivery): Promise<Rope | null> {
    const { clock, objects } = this.#deps
    if (objects === null) return null
    const length = frames.reduce((sum, frame) => sum + frame.length, 0)
    for (let tries = 1; tries <= getTriesMax && !this.#lifetime.isOver; tries++) {
      const getting = objects.get(object, position, length).catch(() => emptyRope)
      const bytes = await within(clock, getMsMax, getting)
      if (bytes?.length === length && crc32cOfRope(bytes, 0, length) === crc32c) return bytes
      if (tries < getTriesMax) await sleep(clock, retryMs)
    }
    this.#outbox.avoidStore()
    return null
  }

  #take(from: NodeId, frames: Delivery['frames'], bytes: Rope | null): void {
    let end = 0
    for (const { id, kind, length } of frames) {
      const frame = bytes === null ? null : sliceRope(bytes, end, end + length)
      end += length
      if (isCall(kind)) void this.#serve(from, id, kind, frame).finally(() => (this.#servedBytes -= length + callBytes))
      else if (kind === frameKinds.refusal) this.#settle(id, unsent)
      else this.#settle(id, kind === frameKinds.failure ? null : frame)
    }
  }

  /** Executes a call and sends its response. If `frame` is null, the call is refused. */
  async #serve(from: NodeId, id: number, callKind: number, frame: Rope | null): Promise<void> {
    const isDirect = callKind === frameKinds.direct
    const isRefused = frame === null || this.#lifetime.isOver
    const response = isRefused ? null : await this.#deps.serve(frame, peerConnection)
    const failure = isRefused && isDirect ? frameKinds.refusal : frameKinds.failure
    const kind = response === null ? failure : isDirect ? frameKinds.directResponse : frameKinds.response
    const reply = { id, kind, bytes: response ?? emptyRope, onDone: () => response?.release?.() }
    if (!isDirect && reply.bytes.length >= bulkBytesMin) this.#outbox.sendBulk(from, reply)
    else this.#outbox.sendNow(from, reply)
  }

  #settle(id: number, response: Rope | typeof unsent | null): void {
    const waiting = this.#waiting.get(id)
    this.#waiting.delete(id)
    waiting?.timer.cancel()
    waiting?.resolve(response)
  }

  /** Fails the calls to nodes that are down or have restarted, because they will not respond. */
  #forgetEndedNodes(): void {
    if (this.#waiting.size + this.#failures.size === 0) return
    const running = new Map(
      this.#deps.storage.nodes().flatMap(one => (one.isUp ? [[one.nodeId, one.incarnation]] : [])),
    )
    for (const nodeId of this.#failures.keys()) if (!running.has(nodeId)) this.#failures.delete(nodeId)
    for (const [id, { to, incarnation }] of this.#waiting) if (running.get(to) !== incarnation) this.#settle(id, null)
  }
}
