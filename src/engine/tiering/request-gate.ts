/**
 * The one limit for requests to the store that nobody waits for at a socket: eight under way, and when one has ended the most urgent goes
 * next. So a backlog of uploads, a scrub or a sweep takes no connection from what decides whether the node may use the store at all.
 * Reads for consumers have a limit of their own (`objects/store-gets.ts`).
 */
import type { Lifetime } from './lifetime.ts'

const underWayMax = 8

/** The most urgent first. */
const urgency = ['metadata', 'upload', 'delete', 'scrub'] as const satisfies readonly StoreUse[]
export type BackgroundUse = (typeof urgency)[number]

export class RequestGate {
  readonly #life: Pick<Lifetime, 'within'>
  /** Each task asks for one thing after the other, and there are few of them: so few wait. */
  readonly #waiting = new Map(urgency.map(use => [use, [] as (() => void)[]]))
  #underWay = 0

  constructor(life: Pick<Lifetime, 'within'>) {
    this.#life = life
  }

  async run<T>(use: BackgroundUse, ask: () => Promise<T>): Promise<T> {
    // Who waits is given the place of one that has ended.
    if (this.#underWay < underWayMax) this.#underWay++
    else await this.#life.within(() => new Promise<void>(resolve => this.#waiting.get(use)?.push(resolve)))
    try {
      return await ask()
    } finally {
      const next = this.#next()
      if (next === undefined) this.#underWay--
      else next()
    }
  }

  #next(): (() => void) | undefined {
    for (const use of urgency) {
      const next = this.#waiting.get(use)?.shift()
      if (next !== undefined) return next
    }
    return undefined
  }
}

/** What a request is for. */
export type StoreUse = 'upload' | 'read' | 'metadata' | 'delete' | 'scrub' | 'journal' | 'relay'
