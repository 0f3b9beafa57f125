/**
 * One client's connection: bytes in, frames to the service, answers out in the order of their requests.
 *
 * Requests are begun as they arrive, without waiting for those before them. What a client can make us hold is bounded: the
 * requests in flight by number and bytes, answers by their size and by what the client has not read yet, half a frame by
 * the time it may take. At a bound the socket is not read, which the client's own TCP tells it.
 */

import type { Socket } from 'node:net'
import { BufferPool } from '../../base/buffer-pool.ts'
import { invariant } from '../../base/invariant.ts'
import type { Rope } from '../../base/rope.ts'
import type { AnswerFrame } from '../../broker/broker.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import type { Clock } from '../../io/clock.ts'
import { setImmediate } from '../../platform/real-time.ts'
import { type Address, kafkaHost, plainHost } from '../../platform/sockets/address.ts'
import { isLong, sendLong } from '../../platform/sockets/large-writes.ts'
import { anonymous, type Identity } from '../../security/principal.ts'
import { type FrameLimits, FrameReader } from '../../wire/frame.ts'
import { ProtocolError, UnservedRequest } from '../../wire/protocol-error.ts'
import { advertisedHost } from '../tls/advertised-host.ts'
import type { AnswerSize, ConnectionLimits } from './connection-limits.ts'
import { descriptorOf, FileAnswer } from './file-responses.ts'
import { Outbox } from './outbox.ts'
import type { RequestBudget } from './request-budget.ts'
import { type AnswerBudget, answerBytesMin } from './response-budget.ts'
import { Untaken } from './unsent-bytes.ts'

/** A request as it is cut out of what arrives. */
export interface Frame {
  readonly length: number
}

/** Cuts what arrives on a connection into requests. */
export interface Framing<F extends Frame> {
  /** Bytes that have arrived of which no request was made yet. */
  readonly pendingBytes: number
  /** How many more are known to come before there is one. */
  readonly missingBytes: number
  push(chunk: Buffer): void
  /** What is left of the chunk that was pushed is copied: its memory may be used for something else. */
  keep?(): void
  /** Where the next bytes had best be put before they are pushed; null for anywhere. */
  room?(): Buffer | null
  /** Memory that is held for bytes that have not arrived. */
  readonly reservedBytes?: number
  /** The next request; null until more is pushed. A `ProtocolError` is final. */
  next(): F | null
  /** Nothing more comes: `next` may make a request of what is left, to be answered with what is missing. */
  end?(): void
  /** How long half a request may stand still before it is ended like that, and the connection with it. */
  readonly stallMsMax?: number
}

/** Of a request by somebody who has not logged in: there are tokens of several thousand bytes. */
export const guestFrameBytesMax = 64 * 1024

/** Large requests of all Kafka connections lie in memory that is used again. */
const requestMemory = new BufferPool(16 << 20)

export const kafkaFraming = (limits: FrameLimits): Framing<Rope> => new FrameReader(limits, requestMemory)

/** What answers requests. */
export interface Service<F extends Frame = Rope> {
  answerSize(frame: F, connection: ConnectionContext): AnswerSize
  /** Whether the client has yet to say who it is. Then it may send little, and has not long. */
  isGuest?(connection: ConnectionContext): boolean
  /** Asked about once a second: why the connection ends; null when it does not. */
  whyOver?(connection: ConnectionContext): string | null
  /**
   * The answer as it goes on the wire; null for a request that wants none. A `ProtocolError` closes the connection, after
   * the answers to earlier requests.
   */
  answer(frame: F, connection: ConnectionContext): Promise<SentAnswer | null>
}

/** An answer of somebody who wants to know what became of it. */
export interface SentAnswer extends AnswerFrame {
  /** Called once: whether the kernel took it all. */
  readonly settled?: (isSent: boolean) => void
  /** The connection ends with it. */
  readonly isLast?: boolean
}

/** How long one connection may begin requests before the others have a turn: heavy ones come pipelined, too. */
const workMsMax = 5
/** Between the last answer and the end: some clients hear only the end of a connection that comes with it, and not why. */
const lastWordMs = 200

/** What a request in flight costs besides its bytes, about; many tiny ones are bounded by it. */
const requestOverheadBytes = 1024

/** What a connection needs of its listener. */
export interface ConnectionHost<F extends Frame = Rope> {
  readonly service: Service<F>
  readonly framing: (limits: FrameLimits) => Framing<F>
  /** Whether who has said that nothing more comes is answered what he asked before; else he is gone. */
  readonly answersAfterEnd: boolean
  readonly limits: ConnectionLimits
  readonly budget: RequestBudget
  readonly answers: AnswerBudget
  readonly clock: Clock
  /** Null: the address that the client connected to. */
  readonly advertise: Address | null
  readonly listenerName: string
  readonly listenerHost: string
  /** Whether records may go to sockets out of their files; not inside TLS. */
  readonly sendsFiles: () => boolean
  /** The connection is over; `misdeed` says what the client did wrong, null when nothing. */
  closed(connection: Connection<F>, misdeed: Misdeed | null): void
  /** What a request failed with that is not the client's doing. The connection closes. */
  fault(error: unknown, connection: Connection<F>): void
}

export interface Misdeed {
  readonly kind: 'protocol' | 'unserved' | 'too slow' | 'over'
  readonly why: string
}

/** A request in flight, or answered and waiting for its turn on the wire. */
interface Pending {
  /** What it is charged with. */
  bytes: number
  readonly size: AnswerSize
  isAnswered: boolean
  /** Its answer will not be sent: an earlier request failed, or the connection is over. */
  isDropped: boolean
  answer: SentAnswer | null
}

interface Taken<F extends Frame> {
  readonly frame: F
  /** What it took on the wire. */
  readonly bytes: number
}

export class Connection<F extends Frame = Rope> implements ConnectionContext {
  readonly principal: string
  readonly alias: string | undefined
  readonly listener: string
  readonly advertised: Address
  readonly remote: Address
  readonly clientHost: string
  readonly #socket: Socket
  readonly #host: ConnectionHost<F>
  #state: 'open' | 'draining' | 'closing' | 'closed' = 'open'
  #misdeed: Misdeed | null = null
  #abort: AbortController | null = null

  readonly #frames: Framing<F>
  /** A frame that is whole and must wait until there is room to begin it. */
  #parked: Taken<F> | null = null
  /** Bytes that arrived and do not belong to a request in flight yet. */
  #arrivedBytes = 0
  /** Held for what comes next of half a request, and charged as well. */
  #reservedBytes = 0
  /** Whether the socket is not read, and why: for a bound of this connection, or for that of all together. */
  #paused: 'no' | 'own' | 'budget' = 'no'
  #pausedAtMs = 0

  /** In the order of arrival; those before `#firstPending` are done. */
  #pending: (Pending | null)[] = []
  #firstPending = 0
  readonly #pendingBySize: Record<AnswerSize, number> = { small: 0, medium: 0, large: 0, held: 0 }
  readonly #inFlightBySize: Record<AnswerSize, number> = { small: 0, medium: 0, large: 0, held: 0 }
  #inFlight = 0
  #inFlightBytes = 0
  #heldAnswerBytes = 0
  /** An answer that takes several turns is on its way: the others wait, and nothing more is begun or read, nor that the client has said its last. */
  #isSending = false
  #fromFiles: FileAnswer | null = null
  #fromFilesSinceMs = 0
  readonly #outbox: Outbox<SentAnswer>
  #resting = false
  /** The client used more than its quota, and is not read from for a while. */
  #isQuiet = false

  #hasEnded = false
  #hadRequest = false
  readonly #beganMs: number
  readonly #untaken: Untaken
  /** When bytes last went either way. */
  #lastActivityMs: number
  #lastArrivalMs: number
  /** When the frame that is arriving began, moved forward by the time for which we paused for a reason of our own. */
  #frameBeganMs: number

  /** `identity`: whom the client has proved to be by its certificate. */
  constructor(socket: Socket, host: ConnectionHost<F>, identity: Identity | null = null) {
    const { clock, advertise } = host
    this.#socket = socket
    this.#host = host
    this.principal = identity?.principal ?? anonymous
    this.alias = identity?.alias
    this.listener = host.listenerName
    this.advertised = advertise ?? addressOf(advertisedHost(socket, host.listenerHost), socket.localPort)
    this.remote = addressOf(socket.remoteAddress, socket.remotePort)
    this.clientHost = kafkaHost(this.remote.host)
    this.#untaken = new Untaken(socket)
    this.#frames = host.framing(new LimitsByLogin(this, host.limits))
    this.#outbox = new Outbox(socket, giveBack)
    this.#beganMs = clock.monotonicMs()
    this.#lastActivityMs = this.#beganMs
    this.#lastArrivalMs = this.#beganMs
    this.#frameBeganMs = this.#beganMs
    socket.on('data', chunk => this.#onData(chunk))
    socket.on('drain', () => this.#onDrain())
    socket.on('end', () => this.#onEnd())
    // An error is always followed by `close`; a client that resets its connection is nothing to report.
    socket.on('error', () => undefined)
    socket.on('close', () => this.#onClose())
  }

  /** Made when somebody asks: most connections never wait. */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController()
    if (this.#state === 'closed' || this.#socket.readableEnded) this.#abort.abort()
    return this.#abort.signal
  }

  /** Not as long as another request is to be answered: it might be an earlier one, which takes minutes, and nobody holds files for that. */
  get takesFiles(): boolean {
    return this.#inFlight <= 1 && this.#host.sendsFiles() && descriptorOf(this.#socket) !== null
  }

  get input(): 'idle' | 'busy' | 'blocked' {
    if (this.#state !== 'open') return 'idle'
    if (this.#parked !== null) return 'blocked'
    return this.#paused === 'no' && !this.isFrameArriving ? 'idle' : 'busy'
  }

  get answerMemory(): AnswerBudget {
    return this.#host.answers
  }

  /** Looks at the clock: gives up frames that take too long, and closes what nobody uses. */
  sweep(nowMs: number): void {
    const isStuck = this.#sweepAnswers(nowMs)
    if (this.#state !== 'open') return
    // What came while this process stood still is read first.
    if (this.#standsStill(nowMs)) setImmediate(() => this.#endStalled())
    const { idleMsMax, loginMsMax } = this.#host.limits
    const isLate = this.isGuest && nowMs - this.#beganMs >= loginMsMax
    const why = isLate ? 'it did not authenticate in time' : this.isFrameArriving ? this.#frameLate(nowMs) : null
    const over = this.#host.service.whyOver?.(this) ?? null
    if (why !== null) this.#refuse({ kind: 'too slow', why })
    else if (isStuck) this.#refuse({ kind: 'too slow', why: 'memory is short and it did not read its response' })
    else if (over !== null) this.#refuse({ kind: 'over', why: over })
    else if (idleMsMax >= 0 && this.#inFlight === 0 && nowMs - this.#lastActivityMs >= idleMsMax) this.destroy()
  }

  /**
   * Files that an answer has had for long enough are given back if there is memory for the rest of it. Returns whether the client is to
   * go: it takes nothing, and others need what it holds. It will ask again, as Kafka's clients do.
   */
  #sweepAnswers(nowMs: number): boolean {
    const { answers, limits } = this.#host
    const isStill = this.#untaken.stillMs(nowMs) >= limits.untakenMsMax
    const files = nowMs - this.#fromFilesSinceMs >= limits.fromFilesMsMax ? this.#fromFiles : null
    if (files === null || files.bytesInFiles === 0) {
      return isStill && answers.isShort && (this.#isSending || this.#untaken.bytes > answerBytesMin)
    }
    const hasRoom = answers.fits(files.bytesInFiles)
    if (hasRoom) files.hurry()
    return isStill && !hasRoom
  }

  /** Begins nothing more, and closes when what is in flight is answered. Waits for new records end at once. */
  drain(): void {
    if (this.#state !== 'open') return
    this.#state = 'draining'
    this.#setPaused('own')
    this.#closeWhenAnswered()
  }

  get isOpen(): boolean {
    return this.#state === 'open'
  }

  get idleMs(): number {
    const isBusy = this.#pending.length > 0 || this.#isSending || this.input !== 'idle'
    return isBusy ? 0 : this.#host.clock.monotonicMs() - this.#lastActivityMs
  }

  get hasRequestInFlight(): boolean {
    return this.#inFlight > 0 && !this.#isSending
  }

  /** Sends nothing more. Requests that the client sends until it notices are carried out without a response. */
  endOutput(): void {
    this.#outbox.flush()
    this.#socket.end()
  }

  destroy(): void {
    this.#socket.destroy()
  }

  /** Where the next bytes had best be put; null for anywhere. */
  room(): Buffer | null {
    if (this.#state !== 'open') return null
    const room = this.#frames.room?.() ?? null
    this.#chargeReserve()
    return room
  }

  /** Whether its client has yet to say who it is. */
  get isGuest(): boolean {
    return this.#host.service.isGuest?.(this) ?? false
  }

  // In.

  #onData(chunk: Buffer): void {
    if (this.#state !== 'open' || this.#hasEnded) return
    const nowMs = this.#host.clock.monotonicMs()
    if (this.#arrivedBytes === 0 && this.#frames.missingBytes === 0) this.#frameBeganMs = nowMs
    this.#lastArrivalMs = nowMs
    this.#lastActivityMs = nowMs
    this.#arrivedBytes += chunk.length
    this.#host.budget.charge(chunk.length)
    this.#frames.push(chunk)
    this.#work()
    this.#frames.keep?.()
    this.#chargeReserve()
  }

  /** Half a request costs its client what it keeps of our memory, not only what it has sent. */
  #chargeReserve(): void {
    const { reservedBytes = 0 } = this.#frames
    const more = reservedBytes - this.#reservedBytes
    this.#reservedBytes = reservedBytes
    if (more > 0) this.#host.budget.charge(more)
    else if (more < 0) this.#host.budget.release(-more)
  }

  /** Begins what has arrived, as far as the bounds allow, and reads on where they do. */
  #work(): void {
    if (this.#state !== 'open' || this.#resting || this.#isQuiet) return
    const untilMs = this.#host.clock.monotonicMs() + workMsMax
    try {
      while (this.#mayAnswerMore() && this.#beginNext()) {
        if (this.#host.clock.monotonicMs() < untilMs) continue
        this.#rest()
        return
      }
    } catch (error) {
      this.#fail(error)
      return
    }
    if (this.#parked !== null || !this.#mayAnswerMore()) this.#setPaused('own')
    else if (this.#hasEnded) this.#closeWhenAnswered()
    else if (!this.#host.budget.admits(this)) this.#setPaused('budget')
    else this.#setPaused('no')
  }

  /** Others have their turn of the event loop before this connection's next request is begun. */
  #rest(): void {
    this.#resting = true
    this.#setPaused('own')
    setImmediate(() => {
      this.#resting = false
      this.#work()
    })
  }

  #beQuiet(forMs: number): void {
    if (this.#isQuiet || this.#state !== 'open') return
    this.#isQuiet = true
    this.#setPaused('own')
    this.#host.clock.setTimer(forMs, () => {
      this.#isQuiet = false
      this.#work()
    })
  }

  #mayAnswerMore(): boolean {
    if (this.#isSending || this.#socket.writableNeedDrain) return false
    return this.#heldAnswerBytes < this.#host.limits.heldAnswerBytesMax
  }

  /** Whether there was a whole frame and room to begin it. */
  #beginNext(): boolean {
    this.#parked ??= this.#takeFrame()
    if (this.#parked === null) return false
    const { frame, bytes } = this.#parked
    const size = this.#host.service.answerSize(frame, this)
    const { pendingMax, inFlightBytesMax } = this.#host.limits
    if (this.#pendingBySize[size] >= pendingMax[size]) return false
    if (this.#inFlight > 0 && this.#inFlightBytes + frame.length > inFlightBytesMax) return false
    this.#parked = null
    this.#begin(frame, bytes, size)
    return true
  }

  /** What was read of no request is not held any more: it is the client's no longer. */
  #takeFrame(): Taken<F> | null {
    const frame = this.#frames.next()
    const bytes = this.#arrivedBytes - this.#frames.pendingBytes
    if (frame !== null) return { frame, bytes }
    if (bytes > 0) {
      this.#arrivedBytes -= bytes
      this.#host.budget.release(bytes)
    }
    return null
  }

  #begin(frame: F, frameBytes: number, size: AnswerSize): void {
    const bytes = frameBytes + requestOverheadBytes
    const pending: Pending = { bytes, size, isAnswered: false, isDropped: false, answer: null }
    this.#pending.push(pending)
    this.#pendingBySize[size]++
    this.#inFlightBySize[size]++
    this.#inFlight++
    this.#inFlightBytes += pending.bytes
    this.#arrivedBytes -= frameBytes
    this.#host.budget.charge(requestOverheadBytes)
    this.#hadRequest = true
    this.#frameBeganMs = this.#lastArrivalMs
    this.#host.service.answer(frame, this).then(
      answer => this.#settle(pending, answer),
      error => this.#settleFailed(pending, error),
    )
    if (size === 'held') this.#discharge(pending, frameBytes)
  }

  /** Whoever holds the request has counted what it keeps of it: others are not kept from sending theirs for minutes. */
  #discharge(pending: Pending, bytes: number): void {
    pending.bytes -= bytes
    this.#inFlightBytes -= bytes
    this.#host.budget.release(bytes)
    this.#host.budget.leaveLane(this)
  }

  // Out.

  #settle(pending: Pending, answer: SentAnswer | null): void {
    this.#account(pending)
    if (pending.isDropped) giveBack(answer, false)
    if (this.#state === 'closed') return
    if (answer?.quietMs !== undefined) this.#beQuiet(answer.quietMs)
    if (!pending.isDropped) {
      pending.answer = answer
      this.#heldAnswerBytes += answer?.length ?? 0
      this.#writeAnswers()
    }
    if (answer?.isLast === true) this.#host.clock.setTimer(lastWordMs, () => this.#refuse(null))
    else if (this.#state === 'open') this.#work()
    else this.#closeWhenAnswered()
  }

  /** Answers to later requests have nothing to stand behind. */
  #settleFailed(pending: Pending, error: unknown): void {
    this.#account(pending)
    if (this.#state === 'closed') return
    if (!pending.isDropped) this.#dropFrom(this.#pending.indexOf(pending))
    this.#fail(error)
  }

  /** Forgets the requests from a place on, and gives back what their answers hold. */
  #dropFrom(place: number): void {
    for (const pending of this.#pending.splice(place)) {
      if (pending === null) continue
      pending.isDropped = true
      giveBack(pending.answer, false)
    }
  }

  #account(pending: Pending): void {
    invariant(!pending.isAnswered, 'a request is answered once')
    pending.isAnswered = true
    this.#inFlight--
    this.#inFlightBySize[pending.size]--
    this.#inFlightBytes -= pending.bytes
    this.#host.budget.release(pending.bytes)
    this.#host.budget.leaveLane(this)
  }

  /** Writes the answers whose turn it is. */
  #writeAnswers(): void {
    while (this.#firstPending < this.#pending.length && !this.#isSending) {
      const pending = this.#pending[this.#firstPending] as Pending
      if (!pending.isAnswered) break
      this.#pending[this.#firstPending++] = null
      this.#pendingBySize[pending.size]--
      if (pending.answer !== null) this.#write(pending.answer)
    }
    if (this.#firstPending === this.#pending.length) {
      this.#pending.length = 0
      this.#firstPending = 0
    } else if (this.#firstPending >= 1024) {
      this.#pending.splice(0, this.#firstPending)
      this.#firstPending = 0
    }
  }

  #write(answer: SentAnswer): void {
    this.#heldAnswerBytes -= answer.length
    this.#lastActivityMs = this.#host.clock.monotonicMs()
    // Who asked for no answer may still have to be quiet for a while.
    if (answer.chunks.length === 0 || this.#socket.writableEnded) {
      giveBack(answer, answer.chunks.length === 0)
      return
    }
    if (answer.inFiles === undefined && !isLong(answer)) this.#outbox.add(answer)
    else void this.#sendInSteps(answer)
  }

  async #sendInSteps(answer: SentAnswer): Promise<void> {
    const moved = () => {
      this.#lastActivityMs = this.#host.clock.monotonicMs()
      this.#untaken.took(this.#lastActivityMs)
    }
    this.#outbox.flush()
    this.#isSending = true
    if (answer.inFiles !== undefined) {
      this.#fromFilesSinceMs = this.#host.clock.monotonicMs()
      this.#fromFiles = new FileAnswer(this.#socket, answer, this.#host.answers, moved)
    }
    const isSent = await (this.#fromFiles?.send() ?? sendLong(this.#socket, answer, moved))
    this.#fromFiles = null
    this.#isSending = false
    giveBack(answer, isSent)
    // Nothing can follow half an answer.
    if (!isSent) this.#socket.destroy()
    if (this.#state === 'closed') return
    this.#writeAnswers()
    if (this.#state === 'open') this.#work()
    else this.#closeWhenAnswered()
  }

  #onDrain(): void {
    this.#lastActivityMs = this.#host.clock.monotonicMs()
    this.#work()
  }

  // Pauses.

  /** For the budget: part of a request is here, and it is up to the client to send the rest. */
  get isFrameArriving(): boolean {
    const isAmidst = this.#arrivedBytes > 0 || this.#frames.missingBytes > 0
    return isAmidst && this.#parked === null && this.#paused !== 'own'
  }

  /** For the budget: there is room. */
  onRoom(): boolean {
    this.#work()
    return this.#state === 'open' && this.#paused === 'no'
  }

  /** For the budget: everybody waits for this connection's request, which should be here by now. */
  onLaneOver(): void {
    if (this.isFrameArriving) this.#refuse({ kind: 'too slow', why: 'memory is short and its request did not arrive' })
  }

  /**
   * Time in which we did not read is not held against the client, unless it shares the blame: a half request in memory is
   * what keeps everybody waiting for the budget.
   */
  #setPaused(paused: 'no' | 'own' | 'budget'): void {
    const before = this.#paused
    if (before === paused) return
    const nowMs = this.#host.clock.monotonicMs()
    if (before === 'own') this.#frameBeganMs += nowMs - this.#pausedAtMs
    this.#paused = paused
    this.#pausedAtMs = nowMs
    if (paused === 'no') {
      this.#lastArrivalMs = nowMs
      this.#socket.resume()
    } else if (before === 'no') {
      this.#socket.pause()
    }
  }

  /** Why the frame that is arriving is given up; null when it is not. */
  #frameLate(nowMs: number): string | null {
    const { firstRequestMsMax, frameStallMsMax, frameBytesPerSecondMin } = this.#host.limits
    const ageMs = nowMs - this.#frameBeganMs
    if (!this.#hadRequest && ageMs >= firstRequestMsMax) return 'its first request did not arrive in time'
    if (this.#paused === 'no' && nowMs - this.#lastArrivalMs >= frameStallMsMax) return 'a request stopped half-way'
    const frameBytes = this.#frames.pendingBytes + this.#frames.missingBytes
    const ageMsMax = frameStallMsMax + (frameBytes / frameBytesPerSecondMin) * 1000
    return ageMs >= ageMsMax ? 'a request arrived too slowly' : null
  }

  #standsStill(nowMs: number): boolean {
    const { stallMsMax = Number.POSITIVE_INFINITY } = this.#frames
    const isWaiting = this.#state === 'open' && this.#paused === 'no' && !this.#hasEnded && this.isFrameArriving
    return isWaiting && nowMs - this.#lastArrivalMs >= stallMsMax
  }

  // The end.

  /** Nothing more comes. */
  #onEnd(): void {
    this.#abort?.abort()
    if (this.#host.answersAfterEnd) this.#endInput()
  }

  #endStalled(): void {
    if (!this.#standsStill(this.#host.clock.monotonicMs())) return
    this.#misdeed ??= { kind: 'too slow', why: 'a request stopped half-way' }
    this.#endInput()
  }

  #endInput(): void {
    this.#hasEnded = true
    this.#frames.end?.()
    this.#work()
  }

  #fail(error: unknown): void {
    const isMisdeed = error instanceof ProtocolError
    if (!isMisdeed) this.#host.fault(error, this)
    const kind = error instanceof UnservedRequest ? 'unserved' : 'protocol'
    this.#refuse(isMisdeed ? { kind, why: error.message } : null)
  }

  /** Reads no more, lets the answers to earlier requests out, and closes. */
  #refuse(misdeed: Misdeed | null): void {
    if (this.#state === 'closed') return
    this.#misdeed ??= misdeed
    if (this.#state !== 'closing') {
      this.#state = 'closing'
      this.#setPaused('own')
      this.#host.clock.setTimer(this.#host.limits.closingMsMax, () => this.destroy())
    }
    this.#closeWhenAnswered()
  }

  #closeWhenAnswered(): void {
    // What is left waits for new records only, or for nobody: such waits end.
    if (this.#inFlight === this.#inFlightBySize.large) this.#abort?.abort()
    if (this.#pending.length > this.#firstPending || this.#isSending) return
    this.#outbox.flush()
    this.#socket.destroySoon()
  }

  #onClose(): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#abort?.abort()
    this.#host.budget.release(this.#arrivedBytes + this.#reservedBytes)
    this.#host.budget.forget(this)
    this.#arrivedBytes = 0
    this.#reservedBytes = 0
    this.#parked = null
    this.#dropFrom(this.#firstPending)
    this.#host.closed(this, this.#misdeed)
  }
}

/** Asked with each frame: a client may send more once it has authenticated. */
class LimitsByLogin implements FrameLimits {
  readonly #client: { readonly isGuest: boolean }
  readonly #limits: ConnectionLimits

  constructor(client: { readonly isGuest: boolean }, limits: ConnectionLimits) {
    this.#client = client
    this.#limits = limits
  }

  /** A SASL token may be shorter than any request. */
  get bytesMin(): number {
    return this.#client.isGuest ? 0 : this.#limits.frameBytesMin
  }

  get bytesMax(): number {
    const { frameBytesMax } = this.#limits
    return this.#client.isGuest ? Math.min(guestFrameBytesMax, frameBytesMax) : frameBytesMax
  }
}

function giveBack(answer: SentAnswer | null, isSent: boolean): void {
  answer?.release?.()
  answer?.settled?.(isSent)
}

function addressOf(host: string | undefined, port: number | undefined): Address {
  return { host: plainHost(host ?? 'unknown'), port: port ?? 0 }
}
