/**
 * Searches all topics round-robin, one page at a time, so that the newest records of every topic are searched before
 * the old records of any. The search of a topic ends after a few matches. That topic's records tab finds the rest.
 */
import type { PageRecord } from '../../services/gateway/browse/types.ts'
import { type ApiProblem, get, problemOf } from '../core/api.ts'
import { Observable } from '../core/observable.ts'
import type { Query } from '../core/router.ts'
import { getPage } from './feed.ts'

const matchesPerTopic = 5
/** The search pauses after this many more topics have matches. */
const topicsShownAtOnce = 20

export interface TopicSearch {
  readonly name: string
  readonly records: readonly PageRecord[]
  readonly cursor: string | null
  /** The number of offsets that have not been searched yet. */
  readonly left: number
  readonly isOver: boolean
  /** Why part of the topic could not be searched, or null. */
  readonly problem: string | null
}

export interface SearchState {
  /** Null until the topics have been listed. */
  readonly topics: readonly TopicSearch[] | null
  readonly scanned: number
  readonly isRunning: boolean
  readonly problem: ApiProblem | null
}

interface TopicList {
  readonly topics: readonly { readonly name: string; readonly internal: boolean; readonly records: number }[]
  readonly next: string | null
}

export class AllTopicsSearch {
  readonly state = new Observable<SearchState>({ topics: null, scanned: 0, isRunning: true, problem: null })
  readonly #search: Query
  #work = new AbortController()

  constructor(search: Query) {
    this.#search = search
  }

  /** Starts the search, or resumes it after `stop`. */
  async run(): Promise<void> {
    this.#work.abort()
    this.#work = new AbortController()
    const { signal } = this.#work
    this.#set({ isRunning: true, problem: null })
    const problem = await this.#searchAll(signal).then(() => null, problemOf)
    if (!signal.aborted) this.#set({ isRunning: false, problem })
  }

  stop(): void {
    this.#work.abort()
    this.#set({ isRunning: false })
  }

  async #searchAll(signal: AbortSignal): Promise<void> {
    const topics = [...(this.state.value.topics ?? (await listTopics(signal)))]
    this.#set({ topics: [...topics] })
    const withMatches = () => topics.filter(({ records }) => records.length > 0).length
    const shownMax = withMatches() + topicsShownAtOnce
    while (topics.some(({ isOver }) => !isOver)) {
      for (const [index, topic] of topics.entries()) {
        if (topic.isOver) continue
        if (withMatches() >= shownMax) return
        topics[index] = await this.#searchOn(topic, signal)
        this.#set({ topics: [...topics] })
      }
    }
  }

  async #searchOn(topic: TopicSearch, signal: AbortSignal): Promise<TopicSearch> {
    const limit = matchesPerTopic - topic.records.length
    try {
      const page = await getPage(topic.name, { ...this.#search, cursor: topic.cursor, limit }, signal)
      this.#set({ scanned: this.state.value.scanned + page.scanned })
      const unreadable = page.unreadable.length > 0 ? 'Some batches cannot be read.' : topic.problem
      return {
        ...topic,
        records: [...topic.records, ...page.records],
        cursor: page.older.cursor,
        left: page.older.offsets,
        isOver: page.done || page.records.length === limit,
        problem: page.unavailable[0]?.message ?? unreadable,
      }
    } catch (error) {
      const problem = problemOf(error)
      const isOfPattern = problem.code === 'BAD_REQUEST' && /^the pattern|^search /.test(problem.message)
      const isOfTopic = ['NOT_ALLOWED', 'UNKNOWN_TOPIC', 'BAD_REQUEST', 'UNAVAILABLE'].includes(problem.code)
      if (signal.aborted || isOfPattern || !isOfTopic) throw error
      return { ...topic, isOver: true, problem: problem.message }
    }
  }

  #set(changes: Partial<SearchState>): void {
    this.state.set({ ...this.state.value, ...changes })
  }
}

/**
 * Topics that seem empty come last. They are still searched, because the record count is stale if a leader did not
 * respond.
 */
async function listTopics(signal: AbortSignal): Promise<TopicSearch[]> {
  const all: TopicList['topics'][number][] = []
  for (let after: string | null = ''; after !== null; ) {
    const page: TopicList = await get(`topics${after && `?after=${encodeURIComponent(after)}`}`, signal)
    all.push(...page.topics)
    after = page.next
  }
  return all
    .filter(({ internal }) => !internal)
    .sort((a, b) => Number(a.records === 0) - Number(b.records === 0))
    .map(({ name, records: left }) => ({ name, left, records: [], cursor: null, isOver: false, problem: null }))
}
