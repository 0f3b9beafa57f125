/**
 * Tracks the metadata commands that this node has proposed and whose outcome it awaits. Each is one request however
 * often it is sent, because the metadata applies an id once. A request is resent after a timeout, and at once when
 * there is a new node to send it to.
 */
import { TidelogError } from '../base/errors.ts'
import type { NodeId, TopicId } from '../base/ids.ts'
import type { Outcome } from '../cluster/outcome.ts'

/** After `TIMED_OUT` the command may still be applied. After `OVERLOADED` it will not be. */
export type RequestFailure = 'TIMED_OUT' | 'OVERLOADED' | 'CLOSED'

const whyNoOutcome = {
  TIMED_OUT: 'the cluster did not decide in time; the change may still be made',
  OVERLOADED: 'too many metadata changes wait for the disk',
  CLOSED: 'the node is stopping',
} as const

export const requestError = (failure: RequestFailure) => new TidelogError(failure, whyNoOutcome[failure])

export interface Request {
  readonly id: TopicId
  readonly command: Buffer
  /**
   * With `log`, the request ends when this node has applied the command itself. With `leader`, the leader's response is
   * enough; this is for requests that must not wait for the log, and for nodes that may not have it.
   */
  readonly answeredBy: 'log' | 'leader'
  readonly deadlineMs: number
  /**
   * Called once with the result. With `isForLate`, it is called a second time if the outcome arrives after a timeout.
   */
  readonly onEnd: (result: Outcome | RequestFailure) => void
  readonly isForLate?: boolean
}

interface Waiting {
  request: Request
  askAgainMs: number
  isOverdue: boolean
}

/** How many timed-out requests still accept a late outcome. Beyond that, the oldest are forgotten. */
const overdueMax = 1000

export class PendingMetadataRequests {
  readonly #waiting = new Map<TopicId, Waiting>()
  #overdue = 0
  readonly #repeatMs: number
  readonly #send: (request: Request, to: NodeId | null) => void

  /** `send` transmits a request. A null `to` means the current Raft leader, as far as it is known. */
  constructor(repeatMs: number, send: (request: Request, to: NodeId | null) => void) {
    this.#repeatMs = repeatMs
    this.#send = send
  }

  get isEmpty(): boolean {
    return this.#waiting.size === this.#overdue
  }

  /** Sends a request. A repeated id is a retry of the same request. */
  ask(request: Request, nowMs: number): void {
    if (this.#waiting.get(request.id)?.isOverdue === true) this.#overdue--
    this.#waiting.set(request.id, { request, askAgainMs: nowMs + this.#repeatMs, isOverdue: false })
    this.#send(request, null)
  }

  /** This node has applied the command. */
  applied(id: TopicId, outcome: Outcome): void {
    if (this.#waiting.size > 0) this.#end(id, outcome)
  }

  /** The leader reports that it has applied the command. */
  answered(id: TopicId, outcome: Outcome): void {
    if (this.#waiting.get(id)?.request.answeredBy === 'leader') this.#end(id, outcome)
  }

  /** A snapshot was installed in place of the awaited entries. It includes the outcomes that still matter. */
  restored(outcomes: ReadonlyMap<TopicId, Outcome>): void {
    for (const id of [...this.#waiting.keys()]) {
      const outcome = outcomes.get(id)
      if (outcome !== undefined) this.#end(id, outcome)
    }
  }

  /** Called when the node that received the request will not append it to the Raft log. */
  refused(id: TopicId, isOverloaded: boolean, nowMs: number): void {
    const waiting = this.#waiting.get(id)
    if (waiting === undefined || waiting.isOverdue) return
    if (isOverloaded && waiting.request.answeredBy === 'log') this.#end(id, 'OVERLOADED')
    else waiting.askAgainMs = Math.min(waiting.askAgainMs, nowMs + this.#repeatMs / 8)
  }

  /**
   * Resends all pending requests. Called when there is a new leader, or when node `to` has connected and may know one.
   */
  askAgain(nowMs: number, to: NodeId | null): void {
    for (const waiting of [...this.#waiting.values()]) {
      if (!waiting.isOverdue) this.#sendAgain(waiting, nowMs, to)
    }
  }

  tick(nowMs: number): void {
    for (const [id, waiting] of this.#waiting) {
      if (waiting.isOverdue) {
        if (this.#overdue <= overdueMax) continue
        this.#waiting.delete(id)
        this.#overdue--
      } else if (waiting.request.deadlineMs <= nowMs) this.#expire(waiting)
      else if (waiting.askAgainMs <= nowMs) this.#sendAgain(waiting, nowMs, null)
    }
  }

  close(): void {
    const waiting = [...this.#waiting.values()]
    this.#waiting.clear()
    this.#overdue = 0
    for (const { request, isOverdue } of waiting) if (!isOverdue) request.onEnd('CLOSED')
  }

  #sendAgain(waiting: Waiting, nowMs: number, to: NodeId | null): void {
    waiting.askAgainMs = nowMs + this.#repeatMs
    this.#send(waiting.request, to)
  }

  #expire(waiting: Waiting): void {
    const { request } = waiting
    if (request.isForLate === true) {
      waiting.isOverdue = true
      this.#overdue++
    } else this.#waiting.delete(request.id)
    request.onEnd('TIMED_OUT')
  }

  #end(id: TopicId, result: Outcome | RequestFailure): void {
    const waiting = this.#waiting.get(id)
    if (waiting === undefined) return
    this.#waiting.delete(id)
    if (waiting.isOverdue) this.#overdue--
    waiting.request.onEnd(result)
  }
}
