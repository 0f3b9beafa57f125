/**
 * The faults that one run of a test could meet, and the one that it is to meet. A fault is named by a record, and not by a
 * request, because clients batch differently each time. Topics are numbered by creation, because tests make up their names.
 * A running broker also has the topics and records of other tests, so there a fault has its topic's name, and counts offsets
 * from the start of the run.
 */
import type { Storage } from '../../engine/api/storage.ts'
import type { KeptTopic } from '../kept-topics.ts'

export const defaultKinds = [
  'lost-response',
  'refusal',
  'redelivery',
  'rebalance',
  'late-partition',
  'repeated-job',
] as const
/** Tests that were written before the last two kinds keep their runs. */
export const faultKinds = [...defaultKinds, 'backlog-rebalance', 'second-member'] as const
export type FaultKind = (typeof faultKinds)[number]

/** `record` counts the records that clients have sent to the topic, from 1. */
export interface Place {
  readonly topic: string
  readonly partition?: number
  readonly offset?: number
  readonly record?: number
}

export const faultNamePattern = new RegExp(
  `^(?:${faultKinds.join('|')})/topic(?:\\d+|=[\\w.-]+)(?:/record\\d+|/partition\\d+(?:/offset\\d+)?)$`,
)

export class FaultPlan {
  /** What has happened, once the run has met its fault. */
  sentence: string | null = null
  /** Whether a consumer has had to wait for records, which may be long before the fault happens. */
  hasWithheld = false
  readonly #wanted: string | null
  readonly #faultsMax: number
  readonly #topics: () => ReturnType<Storage['topics']>
  readonly #numbers = new Map<string, number>()
  /** For each kind and each topic or partition, its first faults. */
  readonly #possible = new Map<FaultKind, Map<string, Set<string>>>(faultKinds.map(kind => [kind, new Map()]))
  /** A test usually ends after its last record, before a heartbeat could bring a fault. Only a commit can bring one sooner. */
  readonly #unreachable: Partial<Record<FaultKind, string>> = { rebalance: '', redelivery: '', 'second-member': '' }
  readonly #usesNames: boolean
  /** The topics as they were when the run began. Null before and after the run, when no fault can begin. */
  #atStart: ReadonlyMap<string, KeptTopic> | null = null
  #isBegun = false

  constructor(
    wanted: string | null,
    faultsMax: number,
    topics: () => ReturnType<Storage['topics']>,
    usesNames: boolean,
  ) {
    this.#usesNames = wanted?.includes('/topic=') ?? usesNames
    this.#wanted = wanted
    this.#faultsMax = faultsMax
    this.#topics = topics
  }

  /** Whether the clients were treated differently than in a run without a fault. */
  get hasInterfered(): boolean {
    return this.sentence !== null || this.hasWithheld
  }

  begin(topics: ReadonlyMap<string, KeptTopic>): void {
    this.#atStart = topics
  }

  end(): void {
    this.#atStart = null
  }

  /** The offset of the run's first record in a partition. Earlier records meet no fault. */
  startOf({ topic, partition = 0 }: Place): number {
    return this.#atStart?.get(topic)?.ends[partition] ?? 0
  }

  /** A record's place in words, also with the offset that a fault's name has if that is another. */
  describe(topic: string, partition: number, offset: number): string {
    const start = this.startOf({ topic, partition })
    const inRun = start === 0 ? '' : ` (offset ${offset - start} from the start of the run)`
    return `offset ${offset} of ${topic}-${partition}${inRun}`
  }

  /** Notes a fault that could happen now. True if it is this run's fault, which the caller must then begin. */
  offer(kind: FaultKind, place: Place): boolean {
    const { topic, partition, record } = place
    const offset = place.offset === undefined ? undefined : place.offset - this.startOf(place)
    if (this.#atStart === null || (offset ?? 0) < 0) return false
    const ofTopic = `${kind}/topic${this.#usesNames ? `=${topic}` : this.#numberOf(topic)}`
    const group = partition === undefined ? ofTopic : `${ofTopic}/partition${partition}`
    const name = group + (record !== undefined ? `/record${record}` : offset !== undefined ? `/offset${offset}` : '')
    const groups = this.#possible.get(kind) as Map<string, Set<string>>
    const names = groups.get(group) ?? new Set()
    if (kind in this.#unreachable && !names.has(name)) this.#unreachable[kind] = name
    if (names.size < this.#faultsMax && (groups.has(group) || groups.size <= this.#faultsMax))
      groups.set(group, names.add(name))
    if (this.#isBegun || name !== this.#wanted) return false
    this.#isBegun = true
    return true
  }

  noteCommit(): void {
    this.#unreachable.redelivery = ''
  }

  /** Whether this run's fault is of that kind, and has not begun. */
  awaits(kind: FaultKind): boolean {
    return this.#wanted?.startsWith(kind) === true && !this.#isBegun
  }

  /** The number of the record or offset at which this run's fault of that kind happens, or null. */
  wantedAt(kind: FaultKind): number | null {
    return this.awaits(kind) ? Number(/\d+$/.exec(this.#wanted ?? '')?.[0]) : null
  }

  /** The kinds take turns, and so do the partitions within a kind, so that a bound leaves none of them out. */
  possible(kinds: readonly FaultKind[]): string[] {
    const lists = kinds.map(kind => {
      const groups = [...(this.#possible.get(kind)?.values() ?? [])]
      // A partition can only be late compared with another.
      return kind === 'late-partition' && groups.length < 2 ? [] : interleaved(groups.map(names => [...names]))
    })
    return interleaved(lists).filter(name => !Object.values(this.#unreachable).includes(name))
  }

  #numberOf(topic: string): number {
    if (!this.#numbers.has(topic)) {
      const inOrder = this.#topics().flatMap(({ name, internal }) => (internal ? [] : name))
      for (const name of [...inOrder, topic])
        if (!this.#numbers.has(name)) this.#numbers.set(name, this.#numbers.size + 1)
    }
    return this.#numbers.get(topic) as number
  }
}

function interleaved(lists: readonly (readonly string[])[]): string[] {
  const length = Math.max(0, ...lists.map(list => list.length))
  return Array.from({ length }, (_, at) => lists.flatMap(list => list[at] ?? [])).flat()
}
