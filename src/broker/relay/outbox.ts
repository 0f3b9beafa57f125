/**
 * Sends forwarded requests and their responses (frames) to other nodes. Under load, bulk frames for other zones, which
 * carry records, are collected into one object in the object store, and each node is sent the position of its part.
 * This saves money, because cross-zone network traffic is billed by the byte and store traffic is not. All other frames
 * go over the network immediately, and so do bulk frames while the store is failing.
 */

import { holdMemory } from '../../base/buffer-pool.ts'
import { queueMicrotask } from '../../base/fake-timers.ts'
import type { NodeId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { concatRopes, crc32cOfRope, type Rope } from '../../base/rope.ts'
import type { DeliveryStatus, RequestForwarder } from '../../engine/api/forward.ts'
import type { RelayApi } from '../../engine/api/services.ts'
import type { Clock } from '../../io/clock.ts'
import { sleep } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { within } from '../../io/waits.ts'
import { type Delivery, deliverApi, frameKinds, isCall } from './messages.ts'

export interface ForwardedCallSenderDeps {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly forwarder: Pick<RequestForwarder, 'tellNode'>
  /** Null without an object store. */
  readonly objects: RelayApi | null
  /** Reports the bytes sent to another zone. */
  readonly onSent: (to: NodeId, via: 'network' | 'store', bytes: number) => void
}

export interface Frame {
  readonly id: number
  readonly kind: number
  readonly bytes: Rope
  /** Called once, when the bytes are no longer needed. */
  readonly onDone: (fate: DeliveryStatus) => void
}

type Place = Pick<Delivery, 'object' | 'position' | 'crc32c'>

/** The send state for one destination node. */
interface Route {
  readonly recent: DecayingByteCount
  /** Resolves when all bulk frames so far have been sent. */
  tail: Promise<void>
  /**
   * Until this time, frames for this destination go over the network, because that node cannot read from the object
   * store.
   */
  avoidsUntilMs: number
  /**
   * Frames that will go over the network together. Calls are kept apart from responses, because only responses may be
   * resent.
   */
  readonly due: { readonly calls: Frame[]; readonly responses: Frame[] }
}

const putMsMax = 2000
const avoidMs = 5000
const deliveryMsMax = 10_000
/** A caller cannot tell a lost response from a slow one, so responses are sent again after a broken connection. */
const responseTriesMax = 10
const retryMs = 300
const heldBytesMax = 256 << 20
/** Frames are combined into one Deliver request up to this size. */
const deliveryBytesMax = 4 << 20
const inline: Place = { object: '', position: 0, crc32c: 0 }

export class ForwardedCallSender {
  readonly #lifetime: ServiceLifetime
  readonly #deps: ForwardedCallSenderDeps
  readonly #routes = new Map<NodeId, Route>()
  readonly #recent = new DecayingByteCount()
  #collected = new Map<NodeId, Frame[]>()
  #collectedBytes = 0
  #collectedSinceMs = 0
  #heldBytes = 0
  #putMs = Number.NEGATIVE_INFINITY
  #avoidsUntilMs = Number.NEGATIVE_INFINITY

  constructor(deps: ForwardedCallSenderDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
  }

  get isFull(): boolean {
    return this.#heldBytes >= withinBudget('ceiling', heldBytesMax)
  }

  /**
   * Sends a frame over the network, in order and without waiting for frames that go through the object store. The
   * batches of one Produce request share a Deliver request, and so do their responses.
   */
  sendNow(to: NodeId, frame: Frame): void {
    const { due } = this.#routeTo(to)
    const frames = isCall(frame.kind) ? due.calls : due.responses
    if (frames.push(this.#held(frame)) === 1) queueMicrotask(() => this.#deliverInParts(to, frames.splice(0)))
  }

  #deliverInParts(to: NodeId, frames: readonly Frame[]): void {
    let first = 0
    let bytes = 0
    for (const [at, frame] of frames.entries()) {
      bytes += frame.bytes.length
      if (bytes < deliveryBytesMax && at < frames.length - 1) continue
      void this.#deliver(to, frames.slice(first, at + 1), inline)
      first = at + 1
      bytes = 0
    }
  }

  /**
   * Sends a frame that may travel through the object store. Bulk frames for one node are delivered in the order of
   * these calls.
   */
  sendBulk(to: NodeId, given: Frame): void {
    const { clock, objects } = this.#deps
    if (objects === null) return void this.sendNow(to, given)
    const { objectBytesMin, partBytesMin } = objects.limits
    const frame = this.#held(given)
    const { length } = frame.bytes
    const nowMs = clock.monotonicMs()
    const route = this.#routeTo(to)
    const toAll = this.#recent.add(length, nowMs)
    const toNode = route.recent.add(length, nowMs)
    const mayPut = !this.#lifetime.isOver && nowMs >= Math.max(this.#avoidsUntilMs, route.avoidsUntilMs)
    const collected = this.#collected.get(to)
    if (collected === undefined && !(mayPut && toAll >= objectBytesMin && toNode >= partBytesMin)) {
      this.#inTurn(to, [frame], inline)
      return
    }
    if (this.#collected.size === 0) this.#collectedSinceMs = nowMs
    if (collected === undefined) this.#collected.set(to, [frame])
    else collected.push(frame)
    this.#collectedBytes += length
    this.#schedule(objects, nowMs)
  }

  /** Avoids the object store for `avoidMs`, after it has failed for this node or for the node `of`. */
  avoidStore(of?: NodeId): void {
    const untilMs = this.#deps.clock.monotonicMs() + avoidMs
    if (of === undefined) this.#avoidsUntilMs = untilMs
    else this.#routeTo(of).avoidsUntilMs = untilMs
  }

  close(): void {
    this.#lifetime.end()
    if (this.#deps.objects !== null) this.#flush(this.#deps.objects)
  }

  #schedule(objects: RelayApi, nowMs: number): void {
    const { objectBytesMin, objectBytesMax, intervalMs } = objects.limits
    const dueMs = (this.#collectedBytes >= objectBytesMin ? this.#putMs : this.#collectedSinceMs) + intervalMs
    // Use a timer even if the flush is due, so that the other batches of the same request are included.
    const delayMs = this.#collectedBytes >= objectBytesMax ? 0 : Math.max(dueMs - nowMs, 0)
    this.#lifetime.unschedule()
    this.#lifetime.schedule(delayMs, () => this.#flush(objects))
  }

  #flush(objects: RelayApi): void {
    const { clock } = this.#deps
    const { objectBytesMin, partBytesMin } = objects.limits
    const parts = Array.from(this.#collected, ([to, frames]) => ({ to, frames, bytes: bytesOf(frames) }))
    this.#lifetime.unschedule()
    this.#collected = new Map()
    this.#collectedBytes = 0
    const large = parts.filter(({ bytes }) => bytes.length >= partBytesMin)
    const body = concatRopes(large.map(({ bytes }) => bytes))
    const isWorthIt = !this.#lifetime.isOver && large.length > 0 && body.length >= objectBytesMin
    if (isWorthIt) this.#putMs = clock.monotonicMs()
    const put = isWorthIt ? this.#put(objects, body) : null
    let end = 0
    for (const part of parts) {
      const { to, frames, bytes } = part
      if (put === null || !large.includes(part)) {
        this.#inTurn(to, frames, inline)
        continue
      }
      const place = { position: end, crc32c: crc32cOfRope(bytes, 0, bytes.length) }
      end += bytes.length
      const placed = put.then(object => (object === null ? inline : { ...place, object }))
      this.#inTurn(to, frames, placed)
    }
  }

  /** Uploads an object. Returns its key, or null if it was not stored in time. */
  async #put(objects: RelayApi, body: Rope): Promise<string | null> {
    const { clock } = this.#deps
    // Hold the memory, because the upload may continue after the frames are released.
    const release = holdMemory(body.chunks)
    const putting = objects.put(body).catch(() => '')
    const key = await within(clock, putMsMax, putting.finally(release))
    if (key !== null && key !== '') return key
    this.avoidStore()
    return null
  }

  #inTurn(to: NodeId, frames: readonly Frame[], place: Place | Promise<Place>): void {
    const route = this.#routeTo(to)
    route.tail = Promise.all([place, route.tail]).then(([known]) => void this.#deliver(to, frames, known))
  }

  async #deliver(to: NodeId, frames: readonly Frame[], place: Place): Promise<void> {
    const { nodeId, clock, forwarder, onSent } = this.#deps
    const bytes = bytesOf(frames)
    const delivery = {
      ...place,
      from: nodeId,
      avoidsStore: clock.monotonicMs() < this.#avoidsUntilMs,
      frames: frames.map(({ id, kind, bytes: { length } }) => ({ id, kind, length })),
      bytes: place === inline ? bytes : null,
    }
    const mayRepeat = !frames.some(({ kind }) => isCall(kind))
    const send = () => forwarder.tellNode(to, deliverApi, delivery, deliveryMsMax)
    let fate = await send()
    for (
      let tries = 1;
      fate !== 'arrived' && mayRepeat && tries < responseTriesMax && !this.#lifetime.isOver;
      tries++
    ) {
      await sleep(clock, retryMs)
      fate = await send()
    }
    const zoneBytes = frames.reduce((sum, frame) => sum + (frame.kind < frameKinds.direct ? frame.bytes.length : 0), 0)
    if (fate === 'arrived' && zoneBytes > 0) onSent(to, place === inline ? 'network' : 'store', zoneBytes)
    this.#heldBytes -= bytes.length
    for (const { onDone } of frames) onDone(fate)
  }

  #held(frame: Frame): Frame {
    this.#heldBytes += frame.bytes.length
    return frame
  }

  #routeTo(to: NodeId): Route {
    let route = this.#routes.get(to)
    if (route === undefined) {
      const due = { calls: [], responses: [] }
      route = { recent: new DecayingByteCount(), tail: Promise.resolve(), avoidsUntilMs: Number.NEGATIVE_INFINITY, due }
      this.#routes.set(to, route)
    }
    return route
  }
}

const bytesOf = (frames: readonly Frame[]) => concatRopes(frames.map(({ bytes }) => bytes))

/**
 * Decay time of the traffic estimate. It is longer than a round trip through the store, because a client that waits for
 * responses sends in bursts.
 */
const memoryMs = 500

/** An exponentially decaying sum of bytes. */
class DecayingByteCount {
  #bytes = 0
  #atMs = Number.NEGATIVE_INFINITY

  add(bytes: number, nowMs: number): number {
    this.#bytes = this.#bytes * Math.exp((this.#atMs - nowMs) / memoryMs) + bytes
    this.#atMs = nowMs
    return this.#bytes
  }
}
