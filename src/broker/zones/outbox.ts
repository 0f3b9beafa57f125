/**
 * Sends frames to nodes in other zones. Under load it collects them for all nodes into one object, and tells each node where its part is:
 * the store charges nothing for bytes, and the network does. Light traffic goes by wire at once, and so does everything while the store fails.
 */
import { holdMemory } from '../../base/buffer-pool.ts'
import type { NodeId } from '../../base/ids.ts'
import { concatRopes, crc32cOfRope, type Rope } from '../../base/rope.ts'
import { within } from '../../engine/api/deadline.ts'
import type { Forwarder } from '../../engine/api/forward.ts'
import type { RelayStore } from '../../engine/api/services.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { sleep } from '../../io/clock.ts'
import { type Delivery, deliverApi, frameKinds } from './messages.ts'

export interface OutboxParts {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly forwarder: Pick<Forwarder, 'askNode'>
  readonly objects: RelayStore
  readonly onSent: (to: NodeId, via: 'network' | 'store', bytes: number) => void
}

export interface Frame {
  readonly id: number
  readonly kind: number
  readonly bytes: Rope
  /** Called once, when the bytes are no longer needed. A frame that is not known to have arrived may have. */
  readonly onDone: (hasArrived: boolean) => void
}

type Place = Pick<Delivery, 'object' | 'position' | 'crc32c'>

/** The way to one node. */
interface Route {
  readonly recent: RecentBytes
  /** Resolves when all bulk frames so far have been sent. */
  tail: Promise<void>
  /** That node cannot read from the store until then. */
  avoidsUntilMs: number
}

const putMsMax = 2000
const avoidMs = 5000
const deliveryMsMax = 10_000
/** A caller cannot tell a lost response from a slow one, so responses are sent again after a broken connection. */
const responseTriesMax = 10
const retryMs = 300
const heldBytesMax = 256 << 20
const inline: Place = { object: '', position: 0, crc32c: 0 }

export class Outbox {
  readonly #parts: OutboxParts
  readonly #routes = new Map<NodeId, Route>()
  readonly #recent = new RecentBytes()
  #collected = new Map<NodeId, Frame[]>()
  #collectedBytes = 0
  #collectedSinceMs = 0
  #heldBytes = 0
  #putMs = Number.NEGATIVE_INFINITY
  #avoidsUntilMs = Number.NEGATIVE_INFINITY
  #timer: Timer | null = null
  #isClosed = false

  constructor(parts: OutboxParts) {
    this.#parts = parts
  }

  get isFull(): boolean {
    return this.#heldBytes >= heldBytesMax
  }

  /** By wire, and ahead of bulk frames. */
  sendNow(to: NodeId, frame: Frame): void {
    void this.#deliver(to, [this.#held(frame)], inline)
  }

  /** Bulk frames for one node are delivered in the order of the calls. */
  sendBulk(to: NodeId, given: Frame): void {
    const { clock, objects } = this.#parts
    const { objectBytesMin, partBytesMin } = objects.limits
    const frame = this.#held(given)
    const { length } = frame.bytes
    const nowMs = clock.monotonicMs()
    const route = this.#routeTo(to)
    const [toAll, toNode] = [this.#recent.add(length, nowMs), route.recent.add(length, nowMs)]
    const mayPut = !this.#isClosed && nowMs >= Math.max(this.#avoidsUntilMs, route.avoidsUntilMs)
    const collected = this.#collected.get(to)
    if (collected === undefined && !(mayPut && toAll >= objectBytesMin && toNode >= partBytesMin)) {
      this.#inTurn(to, [frame], inline)
      return
    }
    if (this.#collected.size === 0) this.#collectedSinceMs = nowMs
    if (collected === undefined) this.#collected.set(to, [frame])
    else collected.push(frame)
    this.#collectedBytes += length
    this.#schedule(nowMs)
  }

  /** The store has failed this node, or the given one. */
  avoidStore(of?: NodeId): void {
    const untilMs = this.#parts.clock.monotonicMs() + avoidMs
    if (of === undefined) this.#avoidsUntilMs = untilMs
    else this.#routeTo(of).avoidsUntilMs = untilMs
  }

  close(): void {
    this.#isClosed = true
    this.#flush()
  }

  #schedule(nowMs: number): void {
    const { objectBytesMin, objectBytesMax, intervalMs } = this.#parts.objects.limits
    const dueMs = (this.#collectedBytes >= objectBytesMin ? this.#putMs : this.#collectedSinceMs) + intervalMs
    // Even when it is due, the other batches of the same request come along.
    const delayMs = this.#collectedBytes >= objectBytesMax ? 0 : Math.max(dueMs - nowMs, 0)
    this.#timer?.cancel()
    this.#timer = this.#parts.clock.setTimer(delayMs, () => this.#flush())
  }

  #flush(): void {
    const { clock, objects } = this.#parts
    const { objectBytesMin, partBytesMin } = objects.limits
    const parts = Array.from(this.#collected, ([to, frames]) => ({ to, frames, bytes: bytesOf(frames) }))
    this.#timer?.cancel()
    this.#collected = new Map()
    this.#collectedBytes = 0
    const large = parts.filter(({ bytes }) => bytes.length >= partBytesMin)
    const body = concatRopes(large.map(({ bytes }) => bytes))
    const isWorthIt = !this.#isClosed && large.length > 0 && body.length >= objectBytesMin
    if (isWorthIt) this.#putMs = clock.monotonicMs()
    const put = isWorthIt ? this.#put(body) : null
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

  /** The object's key; null if it was not stored in time. */
  async #put(body: Rope): Promise<string | null> {
    const { clock, objects } = this.#parts
    // The put may outlast the frames.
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
    const { nodeId, clock, forwarder, onSent } = this.#parts
    const bytes = bytesOf(frames)
    const delivery = {
      ...place,
      from: nodeId,
      avoidsStore: clock.monotonicMs() < this.#avoidsUntilMs,
      frames: frames.map(({ id, kind, bytes: { length } }) => ({ id, kind, length })),
      bytes: place === inline ? bytes : null,
    }
    const mayRepeat = frames.every(({ kind }) => kind === frameKinds.response || kind === frameKinds.failure)
    const send = async () => (await forwarder.askNode(to, deliverApi, delivery, deliveryMsMax)) !== null
    let hasArrived = await send()
    for (let tries = 1; !hasArrived && mayRepeat && tries < responseTriesMax && !this.#isClosed; tries++) {
      await sleep(clock, retryMs)
      hasArrived = await send()
    }
    if (hasArrived) onSent(to, place === inline ? 'network' : 'store', bytes.length)
    this.#heldBytes -= bytes.length
    for (const { onDone } of frames) onDone(hasArrived)
  }

  #held(frame: Frame): Frame {
    this.#heldBytes += frame.bytes.length
    return frame
  }

  #routeTo(to: NodeId): Route {
    let route = this.#routes.get(to)
    if (route === undefined) {
      route = { recent: new RecentBytes(), tail: Promise.resolve(), avoidsUntilMs: Number.NEGATIVE_INFINITY }
      this.#routes.set(to, route)
    }
    return route
  }
}

const bytesOf = (frames: readonly Frame[]) => concatRopes(frames.map(({ bytes }) => bytes))

/** Longer than a round trip through the store: a client that waits for its responses sends in bursts. */
const memoryMs = 500

/** A sum that fades with time. */
class RecentBytes {
  #bytes = 0
  #atMs = Number.NEGATIVE_INFINITY

  add(bytes: number, nowMs: number): number {
    this.#bytes = this.#bytes * Math.exp((this.#atMs - nowMs) / memoryMs) + bytes
    this.#atMs = nowMs
    return this.#bytes
  }
}
