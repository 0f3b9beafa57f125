/**
 * How a coordinator's term begins with a cursor: it asks all nodes for what the terms before had come to, commits what was sent and not
 * committed yet, and gives nothing out before that is done. What fails is tried again with the next `GET`.
 *
 * A place holds only if the log of groups still has what that term had committed: else somebody has moved the group since.
 */
import type { NodeId, Offset } from '../../base/ids.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import type { Body } from '../../wire/messages/schema.ts'
import type { Refused } from '../gateway/outcomes.ts'
import { leaveApi } from '../gateway/take-messages.ts'
import { movedOn } from './cursor.ts'
import type { Beginning, LeftPlace } from './partition-cursor.ts'
import type { TakeServerParts } from './take-server-deps.ts'
import type { LeftPlaces } from './uncommitted-positions.ts'

/**
 * A node that is up is waited for so long; what it had not committed is given out again then. It may be cut off from this one alone, and
 * nobody would get anything.
 */
const answersMsMax = 3_000
/** One answer may be lost, or its connection break. */
const answerMs = 1_000
/** One that is not up may be about to stop, and answer still. */
const goneMs = 300
const againMs = 20
/** Members have the group, or the topic is gone: there is no place to be kept. */
const notOurs: ReadonlySet<string> = new Set(['UNKNOWN_MEMBER_ID', 'UNKNOWN_TOPIC_OR_PARTITION'])

type Told = Body<(typeof leaveApi)['response']>['places'][number]

export interface Term {
  readonly partition: number
  readonly epoch: number
}

export class TakeOver implements Beginning {
  readonly #parts: TakeServerParts
  readonly #left: LeftPlaces
  readonly #groupId: string
  readonly #topic: Topic
  readonly #term: Term
  readonly #answered = new Set<NodeId>()
  /** Those who had something. */
  readonly #told = new Set<NodeId>()

  constructor(parts: TakeServerParts, left: LeftPlaces, groupId: string, topic: Topic, term: Term) {
    this.#parts = parts
    this.#left = left
    this.#groupId = groupId
    this.#topic = topic
    this.#term = term
  }

  async begin(): Promise<readonly LeftPlace[] | Refused> {
    const { storage, groups } = this.#parts
    const others = storage.nodes().filter(({ nodeId }) => nodeId !== storage.nodeId && !this.#answered.has(nodeId))
    await Promise.all(others.map(({ nodeId }) => this.#ask(nodeId)))
    const places = await this.#left.of(this.#groupId, this.#topic.id)
    if (groups.termOf(this.#groupId)?.epoch !== this.#term.epoch) return movedOn
    return places.length === 0 ? [] : this.#commit(places)
  }

  /** Nobody needs the places any more; and a group may be moved back to where they would hold. */
  begun(): void {
    const { forwarder } = this.#parts
    this.#left.begun(this.#groupId, this.#topic.id, this.#term.epoch)
    for (const nodeId of this.#told) void forwarder.askNode(nodeId, leaveApi, this.#asked(true), answerMs)
  }

  /** What it says is kept here, too: it may be gone when the next term asks. */
  async #ask(nodeId: NodeId): Promise<void> {
    const { storage, clock, forwarder } = this.#parts
    const isUp = () => storage.nodes().some(node => node.nodeId === nodeId && node.isUp)
    const endMs = clock.monotonicMs() + answersMsMax
    for (;;) {
      const answer = await forwarder.askNode(nodeId, leaveApi, this.#asked(false), isUp() ? answerMs : goneMs)
      if (answer !== null) {
        this.#answered.add(nodeId)
        const { places } = answer
        if (places.length === 0) return
        this.#told.add(nodeId)
        const told = places.map(placeOf)
        this.#left.add(this.#groupId, this.#topic.id, this.#term.epoch - 1, Promise.resolve(told))
        return
      }
      if (!isUp() || clock.monotonicMs() >= endMs) return
      await sleep(clock, againMs)
    }
  }

  async #commit(places: readonly LeftPlace[]): Promise<readonly LeftPlace[] | Refused> {
    const { door } = this.#parts
    const groupId = this.#groupId
    const { name } = this.#topic
    const done = await door.committed(groupId, name)
    if (done.error !== 'NONE') return done
    const begun: LeftPlace[] = []
    for (const [partition, committed] of done.offsets.entries()) {
      const holding = places.filter(place => place.partition === partition && place.ours.includes(committed))
      if (holding.length === 0) continue
      const offset = Math.max(committed ?? 0, ...holding.map(place => place.offset)) as Offset
      const isBehind = offset > (committed ?? 0)
      const { error } = isBehind ? await door.commit(groupId, name, partition, offset) : { error: 'NONE' }
      if (notOurs.has(error)) continue
      if (error !== 'NONE') return notCommitted
      const sent = new Set(holding.flatMap(place => place.sent).filter(each => each >= offset))
      begun.push({ partition, ours: [isBehind ? offset : committed], offset, sent: [...sent] })
    }
    return begun
  }

  #asked(hasBegun: boolean) {
    return { groupId: this.#groupId, topicId: this.#topic.id, ...this.#term, hasBegun }
  }
}

function placeOf({ partition, ours, offset, sent }: Told): LeftPlace {
  const committed = ours.map(each => (each < 0 ? null : (each as Offset)))
  return { partition, ours: committed, offset: offset as Offset, sent: sent as readonly Offset[] }
}

const notCommitted: Refused = {
  error: 'COORDINATOR_NOT_AVAILABLE',
  message: 'what was given out before cannot be committed; try again',
}
