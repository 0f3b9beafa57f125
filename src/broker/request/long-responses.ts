/** Builds and encodes the long array of a response in turns (`io/turns.ts`), so that other requests run in between. */
import { flattenRope } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import { freeItemsMax, Turns } from '../../io/turns.ts'
import type { Api } from '../../wire/api-keys.ts'
import { elementWriter } from '../../wire/compile.ts'
import { EncodedArray, type EncodedElement } from '../../wire/encoded-array.ts'
import type { Draft } from '../../wire/messages/schema.ts'
import { WireWriter } from '../../wire/writer.ts'
import { isOfClient, type RequestContext } from './context.ts'
import { errorCounter } from './request-stats.ts'

export type Rows<A extends Api, F extends keyof Draft<A['response']>> = NonNullable<Draft<A['response']>[F]>
export type Row<A extends Api, F extends keyof Draft<A['response']>> =
  Rows<A, F> extends readonly (infer R)[] ? R : never

/**
 * Like `items.map(toRow)`, for the array `field` of the response. `itemsOf` gives the cost of a row. A long array for a
 * client is encoded row by row, so the caller must not read the result.
 */
export async function rowsInTurns<A extends Api, F extends keyof Draft<A['response']> & string, T>(
  context: RequestContext,
  [api, field]: readonly [A, F],
  items: readonly T[],
  toRow: (item: T) => Row<A, F>,
  itemsOf: (item: T) => number,
): Promise<Rows<A, F>> {
  const turns = turnsOf(context)
  const encode =
    isLong(items, itemsOf) && isOfClient(context.connection) ? rowEncoder(api, field, context.version) : null
  const encoded = new EncodedArray()
  const rows: Row<A, F>[] = []
  for (const item of items) {
    if (turns.isOver(itemsOf(item))) await turns.next()
    if (encode === null) rows.push(toRow(item))
    else encoded.push(encode(toRow(item)))
  }
  return (encode === null ? rows : encoded) as Rows<A, F>
}

/** Whether the items are too much work to do without yielding to the event loop. */
export function isLong<T>(items: readonly T[], itemsOf: (item: T) => number): boolean {
  let sum = 0
  return items.some(item => {
    sum += itemsOf(item)
    return sum > freeItemsMax
  })
}

const slabBytes = 64 * 1024

/** Returns an encoder for the elements of a response's array. Consecutive elements are mostly adjacent in memory. */
export function rowEncoder(api: Api, field: string, version: number): (row: unknown) => EncodedElement {
  const { type, write } = elementWriter(api.response, version, field)
  const count = errorCounter(type)
  const to = new WireWriter(slabBytes)
  return row => {
    write(to, row)
    const errors = new Map<string, number>()
    count?.(row, errors)
    return { bytes: flattenRope(to.take()), errors: errors.size === 0 ? null : errors }
  }
}

/** The turns of a loop that waits for nothing else. Its later turns count towards the client's request quota. */
export function turnsOf({ deps, laterWork }: RequestContext): Turns {
  return laterWork === undefined ? new Turns(deps.clock) : new MeteredTurns(deps.clock, laterWork)
}

class MeteredTurns extends Turns {
  readonly #clock: Clock
  readonly #work: { ms: number }
  /** Null during the first turn, which `broker/broker.ts` measures. */
  #sinceMs: number | null = null

  constructor(clock: Clock, work: { ms: number }) {
    super(clock)
    this.#clock = clock
    this.#work = work
  }

  override isOver(items?: number): boolean {
    if (this.#sinceMs !== null) {
      const nowMs = this.#clock.monotonicMs()
      this.#work.ms += nowMs - this.#sinceMs
      this.#sinceMs = nowMs
    }
    return super.isOver(items)
  }

  override next(): Promise<void> {
    const turn = super.next()
    void turn.then(() => {
      this.#sinceMs = this.#clock.monotonicMs()
    })
    return turn
  }
}
