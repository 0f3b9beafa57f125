/**
 * Holds the text cursors (positions that `GET` clients share) of the groups that this node coordinates, and serves the
 * text listeners of all nodes. Only one node at a time has a group's cursors, so clients at different nodes never get
 * the same record.
 *
 * A record that was handed out is held until the requesting node reports whether it sent the reply to its client. If
 * that node is gone or silent for too long, the reply counts as not sent, and the record goes to another client.
 *
 * A cursor belongs to one coordinator term. The next coordinator continues from the previous one's positions
 * (`cursor-failover.ts`), so sent records are not delivered again. Duplicates occur only for the uncommitted positions
 * of a node that died.
 */
import type { NodeId } from '../../base/ids.ts'
import type { Subsystem } from '../../broker/request/handler.ts'
import { type Handler, handler, internalHandler } from '../../broker/request/handler.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { Timer } from '../../io/clock.ts'
import { within } from '../../io/waits.ts'
import { coordinatorMoved, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { leaveApi, outcomeKinds, settleApi, type Taken, takeApi, wantedKinds } from '../gateway/take-messages.ts'
import { movedOn } from './cursor.ts'
import { CursorFailover, type Term } from './cursor-failover.ts'
import type { TakeServerDeps } from './cursor-server-deps.ts'
import { TextCursors } from './cursors.ts'
import type { UncommittedPosition } from './partition-cursor.ts'

type Asked = Body<(typeof takeApi)['request']>
type Answer = Draft<(typeof takeApi)['response']>

/** A request for the records of `count` commands. */
interface Take {
  readonly asked: Asked
  readonly count: number
  readonly beganMs: number
  answer: Promise<Answer> | null
  /** For each record, reports to the cursor whether it reached the client. Null until they have been handed out. */
  settled: readonly ((isSent: boolean) => void)[] | null
  /** By the command's index, whether its reply was sent to the client, as far as that is known. */
  readonly isSent: Map<number, boolean>
}

/** Maximum number of unfinished commands; more are refused. Above half of it, each request serves only one. */
const takesMax = 100_000
/** A response ends with the record that reaches this size. */
const responseCharsMax = 64 * 1024
/**
 * How long a record stays reserved while the requesting node has not reported whether it was sent. This exceeds the
 * time that a client may take to read a reply before its connection is closed.
 */
const heldMsMax = 60_000
const sweepMs = 1_000
/** When this node hands its groups over, replies in flight have this long to complete. */
const closeMsMax = 500
/**
 * Time limit for handing the cursors to the next coordinator at shutdown. If it is exceeded, the last records that
 * `GET` delivered may be delivered again.
 */
const handOnMsMax = 2_000

export class CoordinatorCursorServer implements Subsystem {
  readonly #deps: TakeServerDeps
  readonly #cursors: TextCursors
  /** By the key of each command. They stay until all records of their request are settled, so a late copy takes none. */
  readonly #takes = new Map<string, { readonly take: Take; readonly index: number }>()
  /**
   * By partition of the offsets topic, the term of the newest coordinator that has requested this node's cursor
   * positions. This node hands out no more records under an earlier term.
   */
  readonly #left = new Map<number, number>()
  /** Nodes that were down at the last periodic check of the reserved records. */
  #gone: ReadonlySet<NodeId> = new Set()
  #sweeper: Timer | null = null
  #closing: Promise<void> | null = null
  /** For requests of other nodes. */
  readonly handlers: readonly Handler[]

  constructor(deps: TakeServerDeps) {
    this.#deps = deps
    this.#cursors = new TextCursors(deps.gateway, deps.clock)
    this.handlers = [
      handler({
        api: takeApi,
        handle: asked => this.#take(asked),
        failed: (_asked, error) => this.#refused({ error: error as Refused['error'], message: 'the request failed' }),
      }),
      internalHandler(settleApi, ({ nodeId, boot, takes }) => {
        for (const { number, isSent } of takes) this.#settle(keyOf({ nodeId, boot, number }), isSent)
        return { errorCode: kafkaErrors.NONE }
      }),
      internalHandler(leaveApi, async ({ groupId, topicId, partition, epoch, hasBegun }) => {
        if (hasBegun) {
          this.#cursors.left.begun(groupId, topicId, epoch)
          return { errorCode: kafkaErrors.NONE, places: [] }
        }
        this.#left.set(partition, Math.max(epoch, this.#left.get(partition) ?? 0))
        const places = await this.#cursors.leave(groupId, topicId, epoch)
        const ours = (place: UncommittedPosition) => place.ours.map(offset => offset ?? -1)
        return { errorCode: kafkaErrors.NONE, places: places.map(place => ({ ...place, ours: ours(place) })) }
      }),
    ]
  }

  /** Stops handing out records and commits the sent ones, so that the next coordinator continues after them. */
  handOver(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    await this.#cursors.close(closeMsMax)
    this.#sweeper?.cancel()
  }

  /**
   * Prompts each group's next coordinator to take over the positions that `handOver` could not commit. The coordinators
   * fetch them from this node, so it must still be able to respond.
   */
  async close(): Promise<void> {
    const { cluster, storage, clock } = this.#deps
    this.#cursors.leaveOpen()
    const begun = this.#cursors.left.waiting().map(async ({ groupId, topicId }) => {
      const topic = storage.topicById(topicId)
      if (topic !== undefined && !cluster.coordinates(groupId)) await cluster.cursors.take(groupId, topic, 'nothing')
    })
    await within(clock, handOnMsMax, Promise.all(begun))
  }

  /** Handles a node's request for a group's next records. A repeated request gets the same response. */
  #take(asked: Asked): Promise<Answer> {
    const known = this.#takes.get(keyOf(asked))?.take.answer
    if (known != null) return known
    if (this.#closing !== null) return Promise.resolve(this.#refused(movedOn))
    if (this.#takes.size >= takesMax) return Promise.resolve(this.#refused(crowded))
    const count = this.#takes.size + asked.count < takesMax / 2 ? Math.max(asked.count, 1) : 1
    const beganMs = this.#deps.clock.monotonicMs()
    const take: Take = { asked, count, beganMs, answer: null, settled: null, isSent: new Map() }
    for (let index = 0; index < count; index++) this.#takes.set(keyOf(asked, index), { take, index })
    this.#sweeper ??= this.#sweepLater()
    take.answer = this.#answer(take)
    return take.answer
  }

  async #answer(take: Take): Promise<Answer> {
    let all: readonly Taken[] = []
    try {
      all = await this.#next(take)
    } finally {
      take.settled = all.flatMap(taken => ('settled' in taken ? taken.settled : []))
      for (const [index, isSent] of take.isSent) take.settled[index]?.(isSent)
      this.#forgetIfSettled(take)
    }
    const textsBefore = all.slice(0, -1).flatMap(taken => (taken.is === 'text' ? Buffer.from(taken.text) : []))
    return { ...this.#answerOf(all.at(-1) as Taken), textsBefore }
  }

  async #next({ asked: { groupId, topicId, wanted }, count }: Take): Promise<readonly Taken[]> {
    const { groups, storage } = this.#deps
    const error = await groups.find(groupId)
    if (error !== 'NONE') return [{ is: 'refused', refusal: { error, message: `group ${groupId}: ${error}` } }]
    if (storage.topicById(topicId) === undefined) await storage.catchUp()
    const topic = storage.topicById(topicId)
    if (topic === undefined) return [{ is: 'refused', refusal: unknownTopic }]
    const term = this.#currentTerm(groupId)
    if (term === null) return [{ is: 'refused', refusal: movedOn }]
    const { epoch } = term
    const begin = () => new CursorFailover(this.#deps, this.#cursors.left, groupId, topic, term)
    const cursor = this.#cursors.of(groupId, topic, epoch, begin)
    const all: Taken[] = []
    for (let chars = 0; all.length < count && chars < responseCharsMax; ) {
      const taken = await cursor.take(topic, wantedKinds[wanted] ?? 'text')
      // This error would make the other node repeat its request, instead of using the records.
      if (all.length > 0 && taken.is === 'refused' && coordinatorMoved.has(taken.refusal.error)) break
      all.push(taken)
      if (taken.is !== 'text') break
      chars += taken.text.length
    }
    const handedOut = all.filter(taken => 'settled' in taken)
    if (handedOut.length === 0 || this.#currentTerm(groupId)?.epoch === epoch) return all
    // Another node coordinates the group by now and may hand out the same records, so take them back.
    for (const { settled } of handedOut) settled(false)
    return [{ is: 'refused', refusal: movedOn }]
  }

  /** Returns the term in which this node coordinates the group. Null if it does not, or cannot be sure that it does. */
  #currentTerm(groupId: string): Term | null {
    const { groups, storage } = this.#deps
    const term = groups.termOf(groupId)
    if (term === null || this.#closing !== null || !storage.isLeased) return null
    if (groups.coordinatorOf(groupId) !== storage.nodeId) return null
    return term.epoch >= (this.#left.get(term.partition) ?? 0) ? term : null
  }

  #answerOf(taken: Taken): Answer {
    const outcome = outcomeKinds.indexOf(taken.is)
    const { nodeId } = this.#deps.storage
    const nothing = { errorCode: kafkaErrors.NONE, message: '', nodeId, outcome, text: null }
    if (taken.is === 'refused') return this.#refused(taken.refusal)
    if (taken.is === 'text') return { ...nothing, text: Buffer.from(taken.text) }
    return taken.is === 'no text' ? { ...nothing, message: taken.why } : nothing
  }

  #refused({ error, message }: Refused): Answer {
    const { nodeId } = this.#deps.storage
    return { errorCode: kafkaErrors[error], message, nodeId, outcome: outcomeKinds.indexOf('refused'), text: null }
  }

  #settle(key: string, isSent: boolean): void {
    const command = this.#takes.get(key)
    if (command === undefined) return
    const { take, index } = command
    if (take.isSent.has(index)) return
    take.isSent.set(index, isSent)
    take.settled?.[index]?.(isSent)
    this.#forgetIfSettled(take)
  }

  #forgetIfSettled({ asked, count, settled, isSent }: Take): void {
    if (settled === null || isSent.size < settled.length || !settled.every((_, index) => isSent.has(index))) return
    for (let index = 0; index < count; index++) this.#takes.delete(keyOf(asked, index))
  }

  #sweepLater(): Timer {
    const { clock, storage } = this.#deps
    return clock.setTimer(sweepMs, () => {
      // A node counts as down only after two checks, because a node that shuts down gracefully may still report which
      // records it has sent.
      const before = this.#gone
      const nodes = storage.nodes()
      this.#gone = new Set(nodes.flatMap(({ nodeId, isUp }) => (isUp ? [] : [nodeId])))
      const newest = new Map<number, number>(nodes.map(({ nodeId, incarnation }) => [nodeId, incarnation]))
      const oldestMs = clock.monotonicMs() - heldMsMax
      for (const [key, { take }] of this.#takes) {
        const { asked, beganMs } = take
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

function keyOf({ nodeId, boot, number }: Pick<Asked, 'nodeId' | 'boot' | 'number'>, index = 0): string {
  return `${nodeId} ${boot} ${number + index}`
}
