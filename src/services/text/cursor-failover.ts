/**
 * Takes over a text cursor (the position that `GET` clients of a group share) when this node becomes the group's
 * coordinator. The new coordinator collects the positions of earlier coordinators from all nodes, and commits past the
 * records that were already sent. It hands out no record before that. After a failure, the next `GET` tries again.
 *
 * An inherited position is valid only if the group's committed offset is still one that the earlier coordinator
 * committed. Otherwise another client has changed the group's offset since.
 */
import type { NodeId, Offset } from '../../base/ids.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { leaveApi } from '../gateway/take-messages.ts'
import { movedOn } from './cursor.ts'
import type { TakeServerDeps } from './cursor-server-deps.ts'
import type { CursorTakeover, UncommittedPosition } from './partition-cursor.ts'
import type { UncommittedPositions } from './uncommitted-positions.ts'

/**
 * How long to wait for a live node's cursor positions. After that, the records that it sent but did not commit are
 * delivered again. That node may be unreachable from this node alone, and waiting forever would block all clients.
 */
const answersMsMax = 3_000
/** Timeout of one request to a live node. It is retried, because a response can be lost or the connection can break. */
const answerMs = 1_000
/** Timeout of the request to a node that is marked down. That node may be shutting down and still able to respond. */
const goneMs = 300
const againMs = 20
/** Commit errors after which there is no position to keep: the group has members, or the topic was deleted. */
const notOurs: ReadonlySet<string> = new Set(['UNKNOWN_MEMBER_ID', 'UNKNOWN_TOPIC_OR_PARTITION'])

type ReportedPosition = Body<(typeof leaveApi)['response']>['places'][number]

export interface Term {
  readonly partition: number
  readonly epoch: number
}

export class CursorFailover implements CursorTakeover {
  readonly #deps: TakeServerDeps
  readonly #left: UncommittedPositions
  readonly #groupId: string
  readonly #topic: Topic
  readonly #term: Term
  readonly #answered = new Set<NodeId>()
  /** The nodes that returned positions. */
  readonly #told = new Set<NodeId>()

  constructor(deps: TakeServerDeps, left: UncommittedPositions, groupId: string, topic: Topic, term: Term) {
    this.#deps = deps
    this.#left = left
    this.#groupId = groupId
    this.#topic = topic
    this.#term = term
  }

  async begin(): Promise<readonly UncommittedPosition[] | Refused> {
    const { storage, groups } = this.#deps
    const others = storage.nodes().filter(({ nodeId }) => nodeId !== storage.nodeId && !this.#answered.has(nodeId))
    await Promise.all(others.map(({ nodeId }) => this.#ask(nodeId)))
    const places = await this.#left.of(this.#groupId, this.#topic.id)
    if (groups.termOf(this.#groupId)?.epoch !== this.#term.epoch) return movedOn
    return places.length === 0 ? [] : this.#commit(places)
  }

  /**
   * Tells the other nodes to discard the positions that this coordinator has taken over. Those would become valid again
   * if the group were reset to an old offset.
   */
  begun(): void {
    const { forwarder } = this.#deps
    this.#left.begun(this.#groupId, this.#topic.id, this.#term.epoch)
    for (const nodeId of this.#told) void forwarder.askNode(nodeId, leaveApi, this.#asked(true), answerMs)
  }

  /**
   * Requests a node's uncommitted cursor positions, with retries. They are also stored locally, because that node may
   * be gone when the next coordinator needs them.
   */
  async #ask(nodeId: NodeId): Promise<void> {
    const { storage, clock, forwarder } = this.#deps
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

  async #commit(places: readonly UncommittedPosition[]): Promise<readonly UncommittedPosition[] | Refused> {
    const { gateway } = this.#deps
    const groupId = this.#groupId
    const { name } = this.#topic
    const done = await gateway.committed(groupId, name)
    if (done.error !== 'NONE') return done
    const begun: UncommittedPosition[] = []
    for (const [partition, committed] of done.offsets.entries()) {
      const holding = places.filter(place => place.partition === partition && place.ours.includes(committed))
      if (holding.length === 0) continue
      const offset = Math.max(committed ?? 0, ...holding.map(place => place.offset)) as Offset
      const isBehind = offset > (committed ?? 0)
      const { error } = isBehind ? await gateway.commit(groupId, name, partition, offset) : { error: 'NONE' }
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

function placeOf({ partition, ours, offset, sent }: ReportedPosition): UncommittedPosition {
  const committed = ours.map(each => (each < 0 ? null : (each as Offset)))
  return { partition, ours: committed, offset: offset as Offset, sent: sent as readonly Offset[] }
}

const notCommitted: Refused = {
  error: 'COORDINATOR_NOT_AVAILABLE',
  message: 'what was given out before cannot be committed; try again',
}
