/**
 * The history of a run: the events that its clients observed, and the faults that excuse lost records. The oracle knows
 * nothing else. A response refers to its request by number, because the valid responses depend on what was known when
 * the request was made. A request without a response needs no further event, since its outcome is unknown.
 */
import type { ProduceRequest, SimReadResponse } from './client-gateway.ts'

/** Records that may legitimately be lost, because more of their replicas were destroyed than the topic tolerates. */
export interface Destroyed {
  readonly partition: number
  /** `[from, to)`. */
  readonly from: number
  readonly to: number
  /**
   * Only records of older leader epochs are excused, not those that later reuse their offsets. Infinity if the offsets
   * are never reused: a sealed segment without replicas stays a hole.
   */
  readonly belowLeaderEpoch: number
  /**
   * With `writer only`, only records that depended on the writer alone may be lost: those with acks=0 or acks=1, and
   * unacknowledged ones. Records acknowledged with acks=all must still be there. With `everything`, those may be lost
   * too.
   */
  readonly what: 'writer only' | 'everything'
}

export type HistoryEvent =
  | {
      readonly type: 'send'
      readonly atMs: number
      readonly request: number
      readonly node: number
      /** The same object for every attempt. */
      readonly batch: ProduceRequest
    }
  | {
      readonly type: 'acknowledged'
      readonly atMs: number
      readonly request: number
      readonly base: number
      readonly leaderEpoch: number | null
    }
  | {
      readonly type: 'refused'
      readonly atMs: number
      readonly request: number
      readonly error: string
      readonly isDefinite: boolean
    }
  | {
      readonly type: 'asked'
      readonly atMs: number
      readonly request: number
      readonly node: number
      readonly partition: number
      readonly from: number
      readonly recordsMax: number
      /** True for a request of the final read. */
      readonly isFinal: boolean
    }
  | { readonly type: 'read'; readonly atMs: number; readonly request: number; readonly answer: SimReadResponse }
  /** A trim was requested. From now on, records below `offset` may be deleted. */
  | { readonly type: 'trim'; readonly atMs: number; readonly partition: number; readonly offset: number }
  /** A trim was confirmed. */
  | { readonly type: 'trimmed'; readonly atMs: number; readonly partition: number; readonly offset: number }
  /** A node has restarted, and lost its in-memory state, such as the high watermarks that it had learned. */
  | { readonly type: 'restarted'; readonly atMs: number; readonly node: number }
  | ({ readonly type: 'destroyed'; readonly atMs: number } & Destroyed)
  /** The final read of a partition at one node is complete. It runs after faults and writes have stopped. */
  | {
      readonly type: 'drained'
      readonly atMs: number
      readonly node: number
      readonly partition: number
      readonly logStart: number
      /**
       * The last high watermark that the node reported, or -1 if it never responded. It may cover only the segments of
       * which the node has replicas.
       */
      readonly highWatermark: number
      readonly leaderEpoch: number
      /** The ranges `[from, to)` that this node did not serve. */
      readonly unreadable: readonly (readonly [number, number])[]
    }

export class History {
  readonly events: HistoryEvent[] = []
  #requests = 0
  readonly #onEvent: (event: HistoryEvent) => void

  /** `onEvent` receives each event as it happens, so that an oracle can stop a failed run early. */
  constructor(onEvent: (event: HistoryEvent) => void = () => {}) {
    this.#onEvent = onEvent
  }

  nextRequest(): number {
    return this.#requests++
  }

  note(event: HistoryEvent): void {
    this.events.push(event)
    this.#onEvent(event)
  }
}
