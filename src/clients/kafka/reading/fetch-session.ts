/**
 * The cursors that are fetched from one broker. They stay from one fetch to the next, and change only in between. If the
 * broker remembers them too (KIP-227), requests and responses have only the partitions in which something has changed.
 */
import type { Draft } from '../../../wire/messages/schema.ts'
import type { TopicPartition } from '../api/types.ts'
import type { Broker } from '../connections/cluster.ts'
import { byTopic, type requests } from '../connections/requests.ts'
import type { Cursor } from './cursor.ts'

/** A cursor, and what the broker is asked for it. */
export interface Member {
  readonly name: string
  readonly cursor: Cursor
  readonly version: number
  readonly partition: number
  readonly currentLeaderEpoch: number
  readonly fetchOffset: number
  readonly partitionMaxBytes: number
}

type Request = Draft<typeof requests.fetch.api.request>

/** A broker has few sessions, and keeps an abandoned one for minutes. Fewer partitions are not worth one. */
const membersMin = 16

const nameOf = ({ topic, partition }: TopicPartition) => `${topic}/${partition}`

export class FetchSession {
  readonly broker: Broker
  /** In the order of the next full fetch. */
  readonly members = new Map<string, Member>()
  isBusy = false
  retryAtMs = 0
  /** When the last cursor moved that belongs to this broker and cannot be fetched now. */
  leftOutMs = Number.NEGATIVE_INFINITY
  readonly #changed = new Map<string, Member>()
  readonly #forgotten = new Map<string, Member>()
  #id = 0
  /** 0 if the next fetch is a full one. */
  #epoch = 0

  constructor(broker: Broker) {
    this.broker = broker
  }

  get isIncremental(): boolean {
    return this.#epoch > 0
  }

  memberAt(place: TopicPartition): Member | undefined {
    return this.members.get(nameOf(place))
  }

  put(cursor: Cursor, currentLeaderEpoch: number, partitionMaxBytes: number): void {
    const { version, partition, fetched } = cursor
    const name = nameOf(cursor)
    const known = this.members.get(name)
    const former = known ?? this.#forgotten.get(name)
    // The broker would not repeat the end offset, which a cursor lacks after a seek.
    if (former !== undefined && (former.cursor !== cursor || former.version !== version)) this.restart()
    else if (known?.fetchOffset === fetched.offset) {
      if (known.currentLeaderEpoch === currentLeaderEpoch && known.partitionMaxBytes === partitionMaxBytes) return
    }
    // One that has got records goes last, so that each partition is the first at some time.
    if (known?.fetchOffset !== fetched.offset) this.members.delete(name)
    const fetchOffset = fetched.offset
    const member = { name, cursor, version, partition, currentLeaderEpoch, fetchOffset, partitionMaxBytes }
    this.members.set(name, member)
    this.#forgotten.delete(name)
    if (this.isIncremental) this.#changed.set(name, member)
  }

  delete(cursor: Cursor): void {
    const member = this.memberAt(cursor)
    if (member?.cursor !== cursor) return
    this.members.delete(member.name)
    this.#changed.delete(member.name)
    if (this.isIncremental) this.#forgotten.set(member.name, member)
  }

  /** The members that the next request names, and its fields. `advance` or `restart` must follow. */
  nextRequest() {
    const asked = [...(this.isIncremental ? this.#changed : this.members).values()]
    // Only neighbors share an entry, because a broker fills its response in the order of the request.
    const topics: { topic: string; partitions: Member[] }[] = []
    for (const member of asked) {
      const { topic } = member.cursor
      if (topics.at(-1)?.topic !== topic) topics.push({ topic, partitions: [] })
      topics.at(-1)?.partitions.push(member)
    }
    const forgottenTopicsData = byTopic(
      this.#forgotten.values().map(({ cursor }) => cursor),
      ({ partition }: Cursor) => partition,
      (topic, partitions) => ({ topic, partitions }),
    )
    // A read to the end has no idle partitions.
    const isWanted = this.#id !== 0 || (asked.length >= membersMin && asked[0]?.cursor.isEndless)
    const fields = { sessionId: this.#id, sessionEpoch: isWanted ? this.#epoch : -1, topics, forgottenTopicsData }
    return { asked, fields: fields satisfies Partial<Request> }
  }

  /** Takes the session id of a response, which is 0 if the broker keeps no session. */
  advance(id: number): void {
    const epoch = this.#epoch
    this.restart()
    this.#id = id
    if (id !== 0) this.#epoch = (epoch % 0x7fff_ffff) + 1
  }

  /** The next fetch is a full one, and replaces the broker's session. */
  restart(): void {
    this.#epoch = 0
    if (this.#changed.size > 0) this.#changed.clear()
    if (this.#forgotten.size > 0) this.#forgotten.clear()
  }
}
