/**
 * Requests to another node's broker and their responses, multiplexed over one connection (`Calls` in `io/network.ts`).
 *
 * Bounds: a call is refused while too many calls await a response or too many bytes are unsent. The receiver stops
 * reading while too many requests are in flight, until their responses are sent.
 */
import { holdMemory } from '../../base/buffer-pool.ts'
import { TidelogError } from '../../base/errors.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { emptyRope, type Rope, ropeOf } from '../../base/rope.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { readBody, writeBody } from '../../wire/compile.ts'
import type { ArrivedFrame } from '../../wire/frame.ts'
import { betweenNodes } from '../../wire/kinds.ts'
import { type Body, int8, type Message, message, uint32 } from '../../wire/messages/schema.ts'
import { connectionKinds, type ReceivedFrame, writePeerBytes } from '../../wire/peer.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { WireReader } from '../../wire/reader.ts'
import type { PeerStream } from './stream.ts'

/**
 * Handles a request. Resolves to null if the request expects no response. The frame may have a `release` callback for
 * reusing its memory.
 */
export type CallHandler = (frame: ArrivedFrame) => Promise<SentRope | null>

/** A response with an optional `release` callback, which is called once its bytes are no longer needed. */
export interface SentRope extends Rope {
  readonly release?: () => void
}

const waitingCallsMax = 4096
const unsentBytesMax = 64 << 20
const underWayMax = 256
const underWayBytesMax = 64 << 20

const callSchema = message({ name: 'Call', ...betweenNodes, body: { id: uint32 } })
const answerSchema = message({ name: 'Answer', ...betweenNodes, body: { id: uint32, outcome: int8 } })
const outcomes = { answered: 0, nothing: 1, failed: 2 } as const

export type CallStream = Pick<PeerStream, 'send' | 'pause' | 'resume' | 'waitingBytes'>

interface Waiting {
  readonly resolve: (answer: ArrivedFrame) => void
  readonly reject: (error: TidelogError) => void
  readonly timer: Timer
}

export class PeerCalls {
  readonly #stream: CallStream
  readonly #version: number
  readonly #clock: Clock
  readonly #handle: CallHandler
  readonly #onFault: (error: unknown) => void
  readonly #waiting = new Map<number, Waiting>()
  #lastId = 0
  #underWay = 0
  #underWayBytes = 0

  constructor(
    stream: CallStream,
    version: number,
    clock: Clock,
    handle: CallHandler,
    onFault: (error: unknown) => void,
  ) {
    this.#stream = stream
    this.#version = version
    this.#clock = clock
    this.#handle = handle
    this.#onFault = onFault
  }

  get isWaiting(): boolean {
    return this.#waiting.size > 0
  }

  call(frame: Rope, timeoutMs: number): Promise<ArrivedFrame> {
    if (this.#waiting.size >= waitingCallsMax || this.#stream.waitingBytes >= withinBudget('ceiling', unsentBytesMax)) {
      return Promise.reject(new TidelogError('OVERLOADED', 'too many requests to that node are waiting for responses'))
    }
    const id = this.#nextId()
    return new Promise((resolve, reject) => {
      const timer = this.#clock.setTimer(timeoutMs, () => {
        this.#waiting.delete(id)
        reject(new TidelogError('TIMED_OUT', `another node did not respond within ${timeoutMs} ms`))
      })
      this.#waiting.set(id, { resolve, reject, timer })
      const call = writePeerBytes(connectionKinds.call, to => writeBody(callSchema, this.#version, to, { id }), frame)
      // Pin the request's buffers until they are sent. A caller that times out might otherwise reuse them before the
      // kernel has copied them.
      this.#stream.send(call, holdMemory(frame.chunks))
    })
  }

  take(frame: ReceivedFrame, arrived: ArrivedFrame): void {
    const bytes = arrived.release === undefined ? frame.bytes : { ...frame.bytes, release: arrived.release }
    if (frame.kind === connectionKinds.call) this.#begin(read(callSchema, this.#version, frame).id, bytes)
    else if (frame.kind === connectionKinds.answer) this.#settle(read(answerSchema, this.#version, frame), bytes)
    else throw new ProtocolError(`a frame of kind ${frame.kind} where calls are made`)
  }

  /** Rejects all pending calls after the connection has closed. */
  close(): void {
    for (const { reject, timer } of this.#waiting.values()) {
      timer.cancel()
      reject(new TidelogError('TIMED_OUT', 'the connection to another node broke before it responded'))
    }
    this.#waiting.clear()
  }

  #settle({ id, outcome }: Body<typeof answerSchema>, bytes: ArrivedFrame): void {
    const waiting = this.#waiting.get(id)
    if (waiting === undefined) {
      // The call has already timed out.
      bytes.release?.()
      return
    }
    this.#waiting.delete(id)
    waiting.timer.cancel()
    if (outcome === outcomes.failed) waiting.reject(new TidelogError('TIMED_OUT', 'another node failed to respond'))
    else waiting.resolve(bytes)
  }

  #begin(id: number, request: ArrivedFrame): void {
    this.#underWay++
    this.#underWayBytes += request.length
    if (this.#isFull) this.#stream.pause()
    const isOver = () => {
      this.#underWay--
      this.#underWayBytes -= request.length
      if (!this.#isFull) this.#stream.resume()
    }
    this.#handle(request).then(
      answer => {
        const outcome = answer === null ? outcomes.nothing : outcomes.answered
        this.#answer(id, outcome, answer ?? emptyRope, () => {
          answer?.release?.()
          isOver()
        })
      },
      error => {
        this.#onFault(error)
        this.#answer(id, outcomes.failed, emptyRope, isOver)
      },
    )
  }

  get #isFull(): boolean {
    return this.#underWay >= underWayMax || this.#underWayBytes >= withinBudget('ceiling', underWayBytesMax)
  }

  #answer(id: number, outcome: number, answer: Rope, onSent: () => void): void {
    const writeHead = { id, outcome }
    this.#stream.send(
      writePeerBytes(connectionKinds.answer, to => writeBody(answerSchema, this.#version, to, writeHead), answer),
      onSent,
    )
  }

  #nextId(): number {
    do this.#lastId = (this.#lastId + 1) >>> 0
    while (this.#waiting.has(this.#lastId))
    return this.#lastId
  }
}

function read<M extends Message>(schema: M, version: number, frame: ReceivedFrame): Body<M> {
  const from = new WireReader(ropeOf(frame.head))
  const body = readBody(schema, version, from)
  from.finish()
  return body
}
