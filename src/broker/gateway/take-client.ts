/**
 * Takes records for `GET` and `SKIP` in a cluster, from the node that coordinates the group, and tells it afterwards what became of
 * the replies: as long as it is up, and holds the records for that.
 */
import type { NodeId } from '../../base/ids.ts'
import { within } from '../../engine/api/deadline.ts'
import type { Forwarder } from '../../engine/api/forward.ts'
import type { Topic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { coordinatorMoved } from '../../wire/moved-errors.ts'
import type { Refused } from './outcomes.ts'
import { outcomeKinds, settleApi, type Taken, takeApi, type Wanted, wantedKinds } from './take-messages.ts'

export interface TakeClientParts {
  readonly nodeId: NodeId
  /** Of this process, and of no other of this node. */
  readonly boot: number
  readonly incarnation: () => number
  readonly clock: Clock
  readonly forwarder: Forwarder
  readonly isUp: (nodeId: NodeId) => boolean
  readonly coordinatorOf: (groupId: string) => NodeId
}

interface Settled {
  readonly number: number
  readonly isSent: boolean
}

const waitMs = 30_000
/** Longer than a record is held (`broker/text/take-server.ts`) there is no use in telling. */
const tellMsMax = 60_000
/** Who is told answers at once: what takes longer is lost, and said again. */
const toldMs = 500
/** How long the last words of this process may take; after that the records come back by themselves. */
const closeMsMax = 2_000
/** Told in one request; and kept for one node: beyond that it is not told. */
const settledMax = 1_000
const waitingMax = 100_000

export class TakeClient {
  readonly #parts: TakeClientParts
  #number = 0
  /** To be told, by node; there as long as somebody tells it. */
  readonly #settled = new Map<NodeId, Settled[]>()
  readonly #telling = new Set<Promise<void>>()

  constructor(parts: TakeClientParts) {
    this.#parts = parts
  }

  async take(groupId: string, topic: Topic, wanted: Wanted): Promise<Taken> {
    const { nodeId, boot, incarnation, forwarder, coordinatorOf } = this.#parts
    let number = ++this.#number
    let asked: NodeId | null = null
    const answer = await forwarder.ask({
      api: takeApi,
      body: to => {
        // Who was asked before may have given something out, of which nobody heard: the next coordinator waits for word of it.
        if (asked !== null && asked !== to) {
          this.#settle(asked, number, false)
          number = ++this.#number
        }
        asked = to
        const taker = { nodeId, boot, incarnation: incarnation() }
        return { ...taker, number, groupId, topicId: topic.id, wanted: wantedKinds.indexOf(wanted) }
      },
      leader: () => coordinatorOf(groupId),
      hasMoved: ({ errorCode }) => coordinatorMoved.has(kafkaErrorName(errorCode)),
      waitMs,
    })
    if (answer === null) {
      if (asked !== null) this.#settle(asked, number, false)
      return { is: 'refused', refusal: nobodyAnswers }
    }
    const holder = answer.nodeId as NodeId
    const settled = (isSent: boolean) => this.#settle(holder, number, isSent)
    const is = outcomeKinds[answer.outcome] ?? 'refused'
    switch (is) {
      case 'text':
        return { is, text: String(answer.text), settled }
      case 'passed':
        return { is, settled }
      case 'no text':
        return { is, why: answer.message }
      case 'refused': {
        const error = kafkaErrorName(answer.errorCode) as Refused['error']
        return { is, refusal: { error, message: answer.message } }
      }
      default:
        return { is }
    }
  }

  /** Resolves when all coordinators know what became of the replies so far, or that took too long. */
  async close(): Promise<void> {
    await within(this.#parts.clock, closeMsMax, Promise.all(this.#telling))
  }

  #settle(holder: NodeId, number: number, isSent: boolean): void {
    const waiting = this.#settled.get(holder)
    if (waiting === undefined) {
      this.#settled.set(holder, [{ number, isSent }])
      const telling = this.#tell(holder).finally(() => this.#telling.delete(telling))
      this.#telling.add(telling)
    } else if (waiting.length < waitingMax) waiting.push({ number, isSent })
  }

  async #tell(holder: NodeId): Promise<void> {
    const { nodeId, boot, forwarder, clock, isUp } = this.#parts
    const waiting = this.#settled.get(holder) ?? []
    while (waiting.length > 0) {
      const takes = waiting.splice(0, settledMax)
      const body = () => ({ nodeId, boot, takes })
      const endMs = clock.monotonicMs() + tellMsMax
      const request = { api: settleApi, body, leader: () => holder, hasMoved: () => false, waitMs: toldMs }
      while ((await forwarder.ask(request)) === null && isUp(holder) && clock.monotonicMs() < endMs);
    }
    this.#settled.delete(holder)
  }
}

const nobodyAnswers: Refused = {
  error: 'COORDINATOR_NOT_AVAILABLE',
  message: 'the node that has the place of this group does not answer',
}
