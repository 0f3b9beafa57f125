/**
 * Calls to nodes in other zones, and the serving of theirs. A call and its response each travel as a frame of a delivery (`outbox.ts`).
 * A call is carried out once at most; a caller that gets no response does not know whether it was.
 */
import type { NodeId } from '../../base/ids.ts'
import { crc32cOfRope, emptyRope, type Rope, sliceRope } from '../../base/rope.ts'
import { within } from '../../engine/api/deadline.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { sleep, type Timer } from '../../io/clock.ts'
import type { Api } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { type Delivery, frameKinds } from './messages.ts'
import { Outbox, type OutboxParts } from './outbox.ts'

export interface ZoneCallsParts extends OutboxParts {
  readonly storage: Pick<Storage, 'nodes' | 'onChange'>
  /** Random: a response to an earlier process of this node must match no call. */
  readonly firstId: number
  /** Carries out a request of another node. What must keep its order happens before it returns. Null: it failed. */
  readonly serve: (frame: Rope) => Promise<(Rope & { readonly release?: () => void }) | null>
}

interface Waiting {
  readonly to: NodeId
  readonly incarnation: number | undefined
  readonly resolve: (response: Rope | null) => void
  readonly timer: Timer
}

const waitingMax = 100_000
const servedBytesMax = 256 << 20
/** What a call costs besides its bytes. */
const callBytes = 2048
const getTriesMax = 3
const getMsMax = 1500
const retryMs = 50
/** Smaller responses carry no records worth mentioning, and do not wait for an object. */
const bulkBytesMin = 256

export class ZoneCalls {
  readonly #parts: ZoneCallsParts
  readonly #outbox: Outbox
  readonly #waiting = new Map<number, Waiting>()
  /** By sender: resolves when its ordered calls so far have begun. */
  readonly #begun = new Map<NodeId, Promise<void>>()
  readonly #unsubscribe: () => void
  #lastId: number
  #servedBytes = 0
  #isClosed = false

  constructor(parts: ZoneCallsParts) {
    this.#parts = parts
    this.#outbox = new Outbox(parts)
    this.#lastId = parts.firstId
    this.#unsubscribe = parts.storage.onChange(() => this.#forgetEndedNodes())
  }

  /** Null without a response. Ordered calls to one node begin there in the order in which they are made; some may be missing. */
  async call<A extends Api>(
    to: NodeId,
    api: A,
    body: Draft<A['request']>,
    { timeoutMs, isOrdered }: { readonly timeoutMs: number; readonly isOrdered: boolean },
  ): Promise<Body<A['response']> | null> {
    if (this.#isClosed || this.#waiting.size >= waitingMax || (isOrdered && this.#outbox.isFull)) return null
    const { clock, storage } = this.#parts
    const id = ++this.#lastId
    const whole = encodeRequest(api, 0, { correlationId: 0, clientId: null }, body)
    const { promise, resolve } = Promise.withResolvers<Rope | null>()
    const incarnation = storage.nodes().find(({ nodeId }) => nodeId === to)?.incarnation
    this.#waiting.set(id, { to, incarnation, resolve, timer: clock.setTimer(timeoutMs, () => this.#settle(id, null)) })
    const bytes = sliceRope(whole, frameLengthBytes, whole.length)
    const onDone = (hasArrived: boolean) => {
      if (!hasArrived) this.#settle(id, null)
    }
    if (isOrdered) this.#outbox.sendBulk(to, { id, kind: frameKinds.ordered, bytes, onDone })
    else this.#outbox.sendNow(to, { id, kind: frameKinds.call, bytes, onDone })
    const response = await promise
    return response === null ? null : decodeResponse(api, 0, response).body
  }

  receive(delivery: Delivery): void {
    const from = delivery.from as NodeId
    const { frames } = delivery
    if (delivery.avoidsStore) this.#outbox.avoidStore(from)
    const calls = frames.filter(({ kind }) => kind === frameKinds.call || kind === frameKinds.ordered)
    const cost = calls.reduce((sum, { length }) => sum + length + callBytes, 0)
    const isRefused = this.#isClosed || (cost > 0 && this.#servedBytes >= servedBytesMax)
    this.#servedBytes += cost
    const loading = isRefused ? null : (delivery.bytes ?? this.#load(delivery))
    const isOrdered = calls.some(({ kind }) => kind === frameKinds.ordered)
    const turn = isOrdered ? this.#begun.get(from) : undefined
    const begun = Promise.all([loading, turn]).then(([bytes]) => this.#take(from, frames, bytes))
    if (isOrdered) this.#begun.set(from, begun)
  }

  close(): void {
    this.#isClosed = true
    this.#unsubscribe()
    this.#outbox.close()
    for (const id of [...this.#waiting.keys()]) this.#settle(id, null)
  }

  /** Null if the store does not return the right bytes soon. */
  async #load({ object, position, crc32c, frames }: Delivery): Promise<Rope | null> {
    const { clock, objects } = this.#parts
    const length = frames.reduce((sum, frame) => sum + frame.length, 0)
    for (let tries = 1; tries <= getTriesMax && !this.#isClosed; tries++) {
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
      if (kind === frameKinds.response) this.#settle(id, frame)
      else if (kind === frameKinds.failure) this.#settle(id, null)
      else void this.#serve(from, id, frame).finally(() => (this.#servedBytes -= length + callBytes))
    }
  }

  async #serve(from: NodeId, id: number, frame: Rope | null): Promise<void> {
    const response = frame === null || this.#isClosed ? null : await this.#parts.serve(frame)
    const kind = response === null ? frameKinds.failure : frameKinds.response
    const reply = { id, kind, bytes: response ?? emptyRope, onDone: () => response?.release?.() }
    if (reply.bytes.length >= bulkBytesMin) this.#outbox.sendBulk(from, reply)
    else this.#outbox.sendNow(from, reply)
  }

  #settle(id: number, response: Rope | null): void {
    const waiting = this.#waiting.get(id)
    this.#waiting.delete(id)
    waiting?.timer.cancel()
    waiting?.resolve(response)
  }

  /** A node that is down, or has restarted, will not respond. */
  #forgetEndedNodes(): void {
    if (this.#waiting.size === 0) return
    const running = new Map(
      this.#parts.storage.nodes().flatMap(one => (one.isUp ? [[one.nodeId, one.incarnation]] : [])),
    )
    for (const [id, { to, incarnation }] of this.#waiting) if (running.get(to) !== incarnation) this.#settle(id, null)
  }
}
