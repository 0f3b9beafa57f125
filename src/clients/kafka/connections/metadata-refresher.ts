/** Fetches the metadata of topics on demand, one request at a time, so that many failed partitions share one. */
import type { TidelogError } from '../../../base/errors.ts'
import { Alarm } from '../core/waits.ts'
import type { Cluster, TopicMetadata } from './cluster.ts'

/** `askedMs` is when the request was made. The result is no older than that. */
type Listener = (topic: string, result: TopicMetadata | TidelogError, askedMs: number) => void

const gapMsMin = 20

export class MetadataRefresher {
  readonly #cluster: Cluster
  readonly #listener: Listener
  /** Each topic, and whether the broker may create it. */
  readonly #wanted = new Map<string, boolean>()
  readonly #alarm: Alarm
  #asked: readonly string[] = []
  #nextMs = 0
  #isClosed = false

  constructor(cluster: Cluster, listener: Listener) {
    this.#cluster = cluster
    this.#listener = listener
    this.#alarm = new Alarm(cluster.host.clock, () => void this.#ask())
  }

  /** Does nothing if a request for the topic is in flight. A caller that still lacks something asks again after it. */
  refresh(topic: string, mayCreate = false): void {
    if (this.#isClosed || this.#asked.includes(topic)) return
    this.#wanted.set(topic, mayCreate || this.#wanted.get(topic) === true)
    if (this.#asked.length === 0) this.#alarm.setBy(this.#nextMs)
  }

  close(): void {
    this.#isClosed = true
    this.#alarm.clear()
  }

  async #ask(): Promise<void> {
    const { clock } = this.#cluster.host
    const [mayCreate] = this.#wanted.values()
    const names = [...this.#wanted].filter(([, flag]) => flag === mayCreate).map(([name]) => name)
    for (const name of names) this.#wanted.delete(name)
    this.#asked = names
    const askedMs = clock.monotonicMs()
    const results = await this.#cluster
      .describe(names, mayCreate)
      .catch((error: TidelogError) => names.map(name => [name, error] as const))
    if (this.#isClosed) return
    this.#asked = []
    this.#nextMs = clock.monotonicMs() + gapMsMin
    if (this.#wanted.size > 0) this.#alarm.setBy(this.#nextMs)
    for (const [name, result] of results) this.#listener(name, result, askedMs)
  }
}
