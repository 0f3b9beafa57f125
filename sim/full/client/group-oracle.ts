/**
 * Compares what the handlers of one group did, and the commits that brokers accepted, with the logs. It knows nothing of
 * the client's internals.
 */
import type { Logs } from './logs.ts'
import { brief } from './produce-oracle.ts'

export interface Delivered {
  /** The partition's name. */
  readonly partition: string
  readonly offset: number
  readonly value: string
  /** Records of a partition with the same lane wait for each other. Null if the record waits for none. */
  readonly lane: string | null
}

export interface GroupRules {
  readonly from: 'earliest' | 'latest'
  /** The values that were confirmed before the group's first member started. */
  readonly older: ReadonlySet<string>
  /** False if nothing fails, and all members stop gracefully. */
  readonly mayRepeat: boolean
  /** Whether the record may end in the dead letters. */
  readonly mayBeDead: (value: string) => boolean
  /** Whether the partition is of a compacted topic, so that a delivered record may be gone in the end. */
  readonly isCompacted: (partition: string) => boolean
}

interface Commit {
  readonly partition: string
  readonly offset: number
  readonly atMs: number
  /** False for the commit with which a consumer that has not joined yet starts a group at the latest offset. */
  readonly isOfMember: boolean
}

export class GroupOracle {
  readonly #rules: GroupRules
  readonly #broken: (kind: string, text: string) => void
  /** By place, the first delivery of a record, and when a handler first finished it. */
  readonly #started = new Map<string, Delivered & { readonly atMs: number }>()
  readonly #finishedMs = new Map<string, number>()
  /** By value, when a broker first confirmed its dead letter. */
  readonly #deadMs = new Map<string, number>()
  readonly #commits: Commit[] = []
  /** The partitions that were added when the group already had committed offsets. */
  readonly #added = new Set<string>()

  /** Whether a value was sent after a member was ready. */
  #isOwed: ((value: string) => boolean) | null = null

  constructor(rules: GroupRules, broken: (kind: string, text: string) => void) {
    this.#rules = rules
    this.#broken = broken
  }

  /** The records of one call of a handler. Only the first of a batch waits for earlier records. */
  started(records: readonly Delivered[], atMs: number): void {
    for (const [i, record] of records.entries()) {
      if (this.#rules.from === 'latest' && this.#rules.older.has(record.value))
        this.#broken('older than the group', placeOf(record))
      if (!this.#started.has(placeOf(record)))
        this.#started.set(placeOf(record), { ...record, atMs: i === 0 ? atMs : never })
    }
  }

  /** Returns whether a handler had finished the record before. */
  finished(record: Delivered, atMs: number): boolean {
    const isRepeated = this.#finishedMs.has(placeOf(record))
    if (!isRepeated) this.#finishedMs.set(placeOf(record), atMs)
    else if (!this.#rules.mayRepeat) this.#broken('handled twice', placeOf(record))
    return isRepeated
  }

  deadLetter(value: string, atMs: number): void {
    if (!this.#rules.mayBeDead(value)) this.#broken('wrong dead letter', brief(value))
    if (!this.#deadMs.has(value)) this.#deadMs.set(value, atMs)
  }

  /** `atMs` is when the request reached the broker. */
  committed(commit: Commit): void {
    this.#commits.push(commit)
  }

  /** Only the first call counts. */
  ready(isSentLater: (value: string) => boolean): void {
    this.#isOwed ??= isSentLater
  }

  partitionAdded(partition: string): void {
    if (this.#commits.length > 0) this.#added.add(partition)
  }

  /** Describes a partition whose last record no commit covers. Null if there is none. */
  whyBehind(logs: Logs): string | null {
    for (const [partition, records] of logs) {
      const committed = Math.max(0, ...this.#commitsOf(partition).map(({ offset }) => offset))
      const last = records.at(-1)?.offset ?? -1
      if (committed <= last) return `${partition} is committed up to ${committed}, and has a record at ${last}`
    }
    return null
  }

  /** `logs` has the partitions that the group consumes. */
  check(logs: Logs, deadLetters: ReadonlySet<string>): void {
    for (const value of this.#deadMs.keys()) if (!deadLetters.has(value)) this.#broken('lost write', brief(value))
    for (const [partition, records] of logs) {
      const values = new Map(records.map(({ offset, value }) => [offset, value]))
      const started = [...this.#started.values()].filter(record => record.partition === partition)
      for (const record of started) {
        const value = values.get(record.offset)
        if (value === record.value || (value === undefined && this.#rules.isCompacted(partition))) continue
        const kind = value === undefined ? 'aborted read' : 'garbled read'
        this.#broken(kind, `${brief(record.value)} is not a committed record at ${placeOf(record)}`)
      }
      const isFromLatest = this.#rules.from === 'latest' && !this.#added.has(partition)
      const all = this.#commitsOf(partition)
      const first = isFromLatest ? startOf(started, all) : 0
      const missed = records.find(({ offset, value }) => offset < first && this.#isOwed?.(value))
      if (missed !== undefined) this.#broken('missed after ready', placeOf({ partition, ...missed }))
      // Until the first delivery, one consumer's start may replace another's.
      const usedMs = isFromLatest ? Math.min(...started.map(({ atMs }) => atMs)) : 0
      const commits = all.filter(({ isOfMember, atMs }) => isOfMember || atMs >= usedMs)
      const lanesDoneMs = new Map<string | null, number>()
      for (const { offset, value } of records.filter(record => record.offset >= first)) {
        const place = placeOf({ partition, offset })
        const doneMs = Math.min(this.#finishedMs.get(place) ?? never, this.#deadMs.get(value) ?? never)
        const early = commits.find(commit => commit.offset > offset && commit.atMs < doneMs)
        if (early !== undefined) {
          const when = `at ${Math.round(early.atMs)} ms passes ${brief(value)} at ${place}, done at ${Math.round(doneMs)} ms`
          this.#broken('commit passes a record', `the commit of ${early.offset} ${when}`)
        }
        const { lane = null, atMs = never } = this.#started.get(place) ?? {}
        if (lane === null) continue
        if (atMs < (lanesDoneMs.get(lane) ?? 0))
          this.#broken(
            'handled out of order',
            `${place} starts at ${Math.round(atMs)} ms, before an earlier record is done`,
          )
        lanesDoneMs.set(lane, Math.max(doneMs, lanesDoneMs.get(lane) ?? 0))
      }
    }
  }

  #commitsOf(partition: string): Commit[] {
    return this.#commits.filter(commit => commit.partition === partition)
  }
}

/** Consumers that start together may each commit the end that they found. Any of those may stand, until one is used. */
function startOf(started: readonly Delivered[], commits: readonly Commit[]): number {
  const offsets = (all: readonly { readonly offset: number }[]) => all.map(({ offset }) => offset)
  const { used = [], ends = [] } = Object.groupBy(commits, ({ isOfMember }) => (isOfMember ? 'used' : 'ends'))
  return Math.min(Math.max(0, ...offsets(ends)), ...offsets(started), ...offsets(used))
}

const never = Number.POSITIVE_INFINITY
const placeOf = ({ partition, offset }: Pick<Delivered, 'partition' | 'offset'>) => `${partition}@${offset}`
