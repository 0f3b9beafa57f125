/**
 * The cursors that are fetched from one broker. They stay from one fetch to the next, and change only in between. If the
 * broker remembers them too (KIP-227), requests and responses have only the partitions in which something has changed.
 */
import { noTopicId, type TopicId } from '../../../base/ids.ts'
import type { Draft } from '../../../wire/messages/schema.ts'
import type { TopicPartition } from '../api/types.ts'
import type { Broker } from '../connections/cluster.ts'
import type { Connection } from '../connections/connection.ts'
import { byTopic, requests } from '../connections/requests.ts'
import type { Cursor } from './cursor.ts'

/** A cursor, and what the broker is asked for it. */
export interface Member {
  readonly name: string
  readonly cursor: Cursor
  readonly version: number
  readonly topicId: TopicId
  readonly partition: number
  readonly currentLeaderEpoch: number
  readonly fetchOffset: number
  readonly partitionMaxBytes: number
}

type Request = Draft<typeof requests.fetch.api.request>

/** Kafka 3.1. It gives no records of another topic that now has the name. */
const fetchById = { ...requests.fetch, max: 13 }
/** A broker has few sessions, and keeps an abandoned one for minutes. Fewer partitions are not worth one. */
const membersMin = 16

const nameOf = ({ topic, partition }: TopicPartition) => `${topic}/${partition}`

export class FetchSession {
  readonly broker: Broker
  /** In the order of the next full fetch. */
  readonly members = new Map<string, Member>()
  isBusy = false
  /** The connection of the last response that counted. */
  connection: Connection | null = null
  retryAtMs = 0
  /** When the last cursor moved that belongs to this broker and cannot be fetched now. */
  leftOutMs = Number.NEGATIVE_INFINITY
  readonly #changed = new Map<string, Member>()
  readonly #forgotten = new Map<string, Member>()
  /** The topics since the last full fetch. */
  readonly #names = new Map<TopicId, string>()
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

  /** The name of a topic in a response, which has either that or its id. */
  topicOf({ topic, topicId }: { readonly topic: string; readonly topicId: TopicId }): string {
    return topic || (this.#names.get(topicId) ?? '')
  }

  put(cursor: Cursor, topicId: TopicId, currentLeaderEpoch: number, partitionMaxBytes: number): void {
    const { version, partition, fetched } = cursor
    const name = nameOf(cursor)
    const known = this.members.get(name)
    const former = known ?? this.#forgotten.get(name)
    // The broker would not repeat the end offset, which a cursor lacks after a seek.
    const hasMoved = former !== undefined && (former.cursor !== cursor || former.version !== version)
    if (hasMoved || (former !== undefined && former.topicId !== topicId)) this.restart()
    else if (known?.fetchOffset === fetched.offset) {
      if (known.currentLeaderEpoch === currentLeaderEpoch && known.partitionMaxBytes === partitionMaxBytes) return
    }
    // One that has got records goes last, so that each partition is the first at some time.
    if (known?.fetchOffset !== fetched.offset) this.members.delete(name)
    const fetchOffset = fetched.offset
    const member = { name, cursor, version, topicId, partition, currentLeaderEpoch, fetchOffset, partitionMaxBytes }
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
    const topics: { topic: string; topicId: TopicId; partitions: Member[] }[] = []
    for (const member of asked) {
      const { topicId, cursor } = member
      if (topics.at(-1)?.topic !== cursor.topic) topics.push({ topic: cursor.topic, topicId, partitions: [] })
      topics.at(-1)?.partitions.push(member)
    }
    if (!this.isIncremental) this.#names.clear()
    for (const { topic, topicId } of topics) this.#names.set(topicId, topic)
    const forgottenTopicsData = byTopic(
      this.#forgotten.values().map(member => ({ ...member, topic: member.cursor.topic })),
      (member: Member) => member,
      (topic, members) => ({ topic, topicId: members[0]!.topicId, partitions: members.map(one => one.partition) }),
    )
    // A read to the end has no idle partitions.
    const isWanted = this.#id !== 0 || (asked.length >= membersMin && asked[0]?.cursor.isEndless)
    const fields = { sessionId: this.#id, sessionEpoch: isWanted ? this.#epoch : -1, topics, forgottenTopicsData }
    const request = this.#names.has(noTopicId) ? requests.fetch : fetchById
    return { asked, request, fields: fields satisfies Partial<Request> }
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
