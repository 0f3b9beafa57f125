/**
 * The cursors of the groups that this node coordinates, for the text doors of all nodes. One node at a time has a group's cursors,
 * so no record is given to two who ask at different nodes.
 *
 * What was given out is held until the door says what became of the reply. A door that is gone, or silent for too long, did not send
 * it: the record comes back, and somebody else gets it.
 *
 * A cursor is one of a coordinator's term. The next term begins with where the one before had come (`cursor-failover.ts`): what was sent is
 * not given out again. Only what a node had that died comes twice.
 */
import type { NodeId } from '../../base/ids.ts'
import type { Timer } from '../../io/clock.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import type { Refused } from '../gateway/outcomes.ts'
import { leaveApi, outcomeKinds, settleApi, type Taken, takeApi, wantedKinds } from '../gateway/take-messages.ts'
import { type Handler, handler } from '../request/handler.ts'
import { movedOn } from './cursor.ts'
import { TakeOver, type Term } from './cursor-failover.ts'
import { Cursors } from './cursors.ts'
import type { LeftPlace } from './partition-cursor.ts'
import type { TakeServerParts } from './take-server-deps.ts'
import type { Left } from './uncommitted-positions.ts'

type Asked = Body<(typeof takeApi)['request']>
type Answer = Draft<(typeof takeApi)['response']>

interface Take {
  readonly asked: Asked
  readonly beganMs: number
  answer: Promise<Answer> | null
  /** Null before there is an answer. */
  settled: ((isSent: boolean) => void) | null
  /** What became of the reply; null until it is known. */
  isSent: boolean | null
}

/** As many as there are connections to all doors, at most; beyond that it is refused. */
const takesMax = 100_000
/** Longer than a client may take to read a reply before its connection is closed. */
const heldMsMax = 60_000
const sweepMs = 1_000
/** What is on its way when this node hands its groups over has so long to arrive. */
const closeMsMax = 500

export class TakeServer {
  readonly #parts: TakeServerParts
  readonly #cursors: Cursors
  readonly #takes = new Map<string, Take>()
  /** Of partitions of the log of groups, the term of the coordinator that asked for what this node had. */
  readonly #left = new Map<number, number>()
  /** Nodes that were not up at the last sweep. */
  #gone: ReadonlySet<NodeId> = new Set()
  #sweeper: Timer | null = null
  #closing: Promise<void> | null = null
  /** For requests of other nodes. */
  readonly handlers: readonly Handler[]

  constructor(parts: TakeServerParts) {
    this.#parts = parts
    this.#cursors = new Cursors(parts.door, parts.clock)
    this.handlers = [
      handler({
        api: takeApi,
        handle: asked => this.#take(asked),
        failed: (_asked, error) => this.#refused({ error: error as Refused['error'], message: 'the request failed' }),
      }),
      handler({
        api: settleApi,
        handle: ({ nodeId, boot, takes }) => {
          for (const { number, isSent } of takes) this.#settle(keyOf({ nodeId, boot, number }), isSent)
          return { errorCode: kafkaErrors.NONE }
        },
        failed: (_asked, error) => ({ errorCode: kafkaErrors[error] }),
      }),
      handler({
        api: leaveApi,
        handle: async ({ groupId, topicId, partition, epoch, hasBegun }) => {
          if (hasBegun) {
            this.#cursors.left.begun(groupId, topicId, epoch)
            return { errorCode: kafkaErrors.NONE, places: [] }
          }
          this.#left.set(partition, Math.max(epoch, this.#left.get(partition) ?? 0))
          const places = await this.#cursors.leave(groupId, topicId, epoch)
          const ours = (place: LeftPlace) => place.ours.map(offset => offset ?? -1)
          return { errorCode: kafkaErrors.NONE, places: places.map(place => ({ ...place, ours: ours(place) })) }
        },
        failed: (_asked, error) => ({ errorCode: kafkaErrors[error], places: [] }),
      }),
    ]
  }

  /** Gives nothing out any more, and commits what was sent: the next coordinator goes on behind it. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    await this.#cursors.close(closeMsMax)
    this.#sweeper?.cancel()
  }

  /** Those of which something was sent after that, or could not be committed: whoever coordinates them now has to ask this node. */
  waiting(): readonly Left[] {
    this.#cursors.leaveOpen()
    return this.#cursors.left.waiting()
  }

  /** Asked again for the same, it gives the same answer. */
  #take(asked: Asked): Promise<Answer> {
    const key = keyOf(asked)
    const known = this.#takes.get(key)?.answer
    if (known != null) return known
    if (this.#closing !== null) return Promise.resolve(this.#refused(movedOn))
    if (this.#takes.size >= takesMax) return Promise.resolve(this.#refused(crowded))
    const take: Take = { asked, beganMs: this.#parts.clock.monotonicMs(), answer: null, settled: null, isSent: null }
    this.#takes.set(key, take)
    this.#sweeper ??= this.#sweepLater()
    take.answer = this.#answer(key, take)
    return take.answer
  }

  async #answer(key: string, take: Take): Promise<Answer> {
    try {
      const taken = await this.#next(take.asked)
      if ('settled' in taken) {
        take.settled = taken.settled
        if (take.isSent !== null) this.#settle(key, take.isSent)
      }
      return this.#answerOf(taken)
    } finally {
      if (take.settled === null) this.#takes.delete(key)
    }
  }

  async #next({ groupId, topicId, wanted }: Asked): Promise<Taken> {
    const { groups, storage } = this.#parts
    const error = await groups.find(groupId)
    if (error !== 'NONE') return { is: 'refused', refusal: { error, message: `group ${groupId}: ${error}` } }
    if (storage.topicById(topicId) === undefined) await storage.catchUp()
    const topic = storage.topicById(topicId)
    if (topic === undefined) return { is: 'refused', refusal: unknownTopic }
    const term = this.#currentTerm(groupId)
    if (term === null) return { is: 'refused', refusal: movedOn }
    const { epoch } = term
    const begin = () => new TakeOver(this.#parts, this.#cursors.left, groupId, topic, term)
    const cursor = this.#cursors.of(groupId, topic, epoch, begin)
    const taken = await cursor.take(topic, wantedKinds[wanted] ?? 'text')
    if (!('settled' in taken) || this.#currentTerm(groupId)?.epoch === epoch) return taken
    // Another node has the group by now, and may give out the same.
    taken.settled(false)
    return { is: 'refused', refusal: movedOn }
  }

  /** In which this node coordinates the group; null when it does not, or cannot be sure of it. */
  #currentTerm(groupId: string): Term | null {
    const { groups, storage } = this.#parts
    const term = groups.termOf(groupId)
    if (term === null || this.#closing !== null || !storage.isLeased) return null
    if (groups.coordinatorOf(groupId) !== storage.nodeId) return null
    return term.epoch >= (this.#left.get(term.partition) ?? 0) ? term : null
  }

  #answerOf(taken: Taken): Answer {
    const outcome = outcomeKinds.indexOf(taken.is)
    const { nodeId } = this.#parts.storage
    const nothing = { errorCode: kafkaErrors.NONE, message: '', nodeId, outcome, text: null }
    if (taken.is === 'refused') return this.#refused(taken.refusal)
    if (taken.is === 'text') return { ...nothing, text: Buffer.from(taken.text) }
    return taken.is === 'no text' ? { ...nothing, message: taken.why } : nothing
  }

  #refused({ error, message }: Refused): Answer {
    const { nodeId } = this.#parts.storage
    return { errorCode: kafkaErrors[error], message, nodeId, outcome: outcomeKinds.indexOf('refused'), text: null }
  }

  #settle(key: string, isSent: boolean): void {
    const take = this.#takes.get(key)
    if (take === undefined) return
    take.isSent = isSent
    if (take.settled === null) return
    this.#takes.delete(key)
    take.settled(isSent)
  }

  #sweepLater(): Timer {
    const { clock, storage } = this.#parts
    return clock.setTimer(sweepMs, () => {
      // One that stops in order has its last words still to say.
      const before = this.#gone
      const nodes = storage.nodes()
      this.#gone = new Set(nodes.flatMap(({ nodeId, isUp }) => (isUp ? [] : [nodeId])))
      const newest = new Map<number, number>(nodes.map(({ nodeId, incarnation }) => [nodeId, incarnation]))
      const oldestMs = clock.monotonicMs() - heldMsMax
      for (const [key, { asked, beganMs }] of this.#takes) {
        const { nodeId, incarnation } = asked
        const isDown = before.has(nodeId as NodeId) && this.#gone.has(nodeId as NodeId)
        if (isDown || (newest.get(nodeId) ?? incarnation) > incarnation || beganMs < oldestMs) this.#settle(key, false)
      }
      this.#sweeper = this.#takes.size === 0 ? null : this.#sweepLater()
    })
  }
}

const unknownTopic: Refused = { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: 'the topic was deleted meanwhile' }
const crowded: Refused = {
  error: 'COORDINATOR_NOT_AVAILABLE',
  message: 'too many records are on their way to clients; try again',
}

function keyOf({ nodeId, boot, number }: Pick<Asked, 'nodeId' | 'boot' | 'number'>): string {
  return `${nodeId} ${boot} ${number}`
}
