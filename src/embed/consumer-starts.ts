/**
 * Remembers where group members began to read, which the broker knows only from their fetches. A fetch names no group, so
 * it counts for the members with its client id that had joined before it.
 */
import { BoundedMap } from '../base/bounded-map.ts'
import type { Offset } from '../base/ids.ts'
import { bodyOf, type Call } from '../broker/request/intercept.ts'
import type { Topic } from '../engine/api/storage.ts'
import { apis } from '../wire/api-keys.ts'
import { closingOf } from './gate.ts'

const entriesMax = 10_000
const connectionsMax = 100

interface Sighting {
  /** The position among all joins and first fetches. */
  readonly order: number
  /** Aborts when the connection closes. */
  readonly closing: AbortSignal
}

export class ConsumerStarts {
  #count = 0
  /** By member id: when the member first joined, and the connection that it used last. */
  readonly #members = new BoundedMap<string, Sighting>(entriesMax)
  /** By client id and partition, the first fetch on each connection. */
  readonly #fetches = new BoundedMap<string, (Sighting & { readonly offset: Offset })[]>(entriesMax)
  /** By the name or id of a topic, the connections that have fetched it. */
  readonly #readers = new BoundedMap<string, readonly AbortSignal[]>(entriesMax)

  note(call: Call): void {
    const closing = closingOf(call.connection)
    const member =
      bodyOf(call, apis.syncGroup) ?? bodyOf(call, apis.heartbeat) ?? bodyOf(call, apis.consumerGroupHeartbeat)
    if (member !== null)
      this.#members.set(member.memberId, { order: this.#members.get(member.memberId)?.order ?? ++this.#count, closing })
    for (const { topic, topicId, partitions } of bodyOf(call, apis.fetch)?.topics ?? []) {
      const readers = this.#readers.get(topic || topicId) ?? []
      if (!readers.includes(closing))
        this.#readers.set(topic || topicId, [...readers.filter(({ aborted }) => !aborted), closing])
      for (const { partition, fetchOffset } of partitions) {
        const key = `${call.clientId ?? ''} ${topic || topicId} ${partition}`
        const firsts = this.#fetches.get(key) ?? []
        if (firsts.some(first => first.closing === closing)) continue
        const first = { order: ++this.#count, closing, offset: fetchOffset as Offset }
        this.#fetches.set(key, [...firsts.slice(1 - connectionsMax), first])
      }
    }
  }

  /** Whether a connection that has fetched the topic is still open. */
  hasReader({ name, id = name }: { readonly name: string; readonly id?: string | undefined }): boolean {
    return [name, id].some(key => this.#readers.get(key)?.some(({ aborted }) => !aborted))
  }

  /** A member that ended without leaving stays in its group, and reads nothing more. */
  isGone(memberId: string): boolean {
    return this.#members.get(memberId)?.closing.aborted === true
  }

  /** Null if the member has not fetched the partition yet. */
  startOf(
    { memberId, clientId }: { memberId: string; clientId: string },
    topic: Topic,
    partition: number,
  ): Offset | null {
    const joined = this.#members.get(memberId)?.order ?? 0
    const firsts = [topic.name, topic.id].flatMap(name => this.#fetches.get(`${clientId} ${name} ${partition}`) ?? [])
    // A client that rejoins under a new member id goes on with its connection.
    return (
      (firsts.find(({ order }) => order > joined) ?? firsts.findLast(({ closing }) => !closing.aborted))?.offset ?? null
    )
  }
}
