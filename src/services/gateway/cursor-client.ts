/**
 * Gets records for the text commands `GET` and `SKIP` from the group's coordinator in a cluster. Afterwards it sends
 * the coordinator a delivery report: whether each reply reached the client. The report is retried for as long as the
 * coordinator is up and still reserves the record.
 */
import type { NodeId } from '../../base/ids.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { within } from '../../io/waits.ts'
import { coordinatorMoved, kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { outcomeKinds, settleApi, type TakeKind, type Taken, takeApi, wantedKinds } from './take-messages.ts'

export interface TextCursorClientDeps {
  readonly nodeId: NodeId
  /** A random id that distinguishes this process from other runs of the same node. */
  readonly boot: number
  readonly incarnation: () => number
  readonly clock: Clock
  readonly forwarder: RequestForwarder
  readonly isUp: (nodeId: NodeId) => boolean
  readonly coordinatorOf: (groupId: string) => NodeId
}

interface Settled {
  readonly number: number
  readonly isSent: boolean
}

const waitMs = 30_000
/**
 * How long a delivery report is retried. After this time the coordinator no longer reserves the record for this node
 * (`services/text/cursor-server.ts`).
 */
const tellMsMax = 60_000
/**
 * Timeout of a delivery report. The coordinator responds immediately, so a slower request is assumed lost and resent.
 */
const toldMs = 500
/**
 * How long `close` waits to send the last delivery reports. The coordinator later releases unreported records itself.
 */
const closeMsMax = 2_000
/**
 * Maximum number of delivery reports per request. Beyond `waitingMax` queued reports for one node, new ones are
 * dropped.
 */
const settledMax = 1_000
const waitingMax = 100_000

export class TextCursorClient {
  readonly #deps: TextCursorClientDeps
  #number = 0
  /** Unsent delivery reports by coordinator node. An entry exists while `#tell` is sending to that node. */
  readonly #settled = new Map<NodeId, Settled[]>()
  readonly #telling = new Set<Promise<void>>()

  constructor(deps: TextCursorClientDeps) {
    this.#deps = deps
  }

  /** Returns the outcomes for at least one of `count` commands, in order. All but the last are records. */
  async take(groupId: string, topic: Topic, wanted: TakeKind, count = 1): Promise<readonly Taken[]> {
    const { nodeId, boot, incarnation, forwarder, coordinatorOf } = this.#deps
    let number = this.#reserve(count)
    const giveBack = (holder: NodeId) => {
      for (let i = 0; i < count; i++) this.#settle(holder, number + i, false)
    }
    let asked: NodeId | null = null
    const response = await forwarder.ask({
      api: takeApi,
      body: to => {
        // The previous coordinator may have handed out records in a response that was lost. Report them as not
        // delivered, because the next coordinator waits for their outcome.
        if (asked !== null && asked !== to) {
          giveBack(asked)
          number = this.#reserve(count)
        }
        asked = to
        const taker = { nodeId, boot, incarnation: incarnation() }
        return { ...taker, number, count, groupId, topicId: topic.id, wanted: wantedKinds.indexOf(wanted) }
      },
      leader: () => coordinatorOf(groupId),
      hasMoved: ({ errorCode }) => coordinatorMoved.has(kafkaErrorName(errorCode)),
      waitMs,
    })
    if (response === null) {
      if (asked !== null) giveBack(asked)
      return [{ is: 'refused', refusal: noResponse }]
    }
    const settlerOf = (i: number) => (isSent: boolean) => this.#settle(response.nodeId as NodeId, number + i, isSent)
    const before = response.textsBefore.map(
      (text, i): Taken => ({ is: 'text', text: String(text), settled: settlerOf(i) }),
    )
    return [...before, lastOutcomeOf(response, settlerOf(before.length))]
  }

  /** Returns the first of `count` new numbers. */
  #reserve(count: number): number {
    this.#number += count
    return this.#number - count + 1
  }

  /** Resolves when all pending delivery reports have reached their coordinators, or after `closeMsMax`. */
  async close(): Promise<void> {
    await within(this.#deps.clock, closeMsMax, Promise.all(this.#telling))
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
    const { nodeId, boot, forwarder, clock, isUp } = this.#deps
    const waiting = this.#settled.get(holder) ?? []
    // Yield once, so that the reports of replies that were written together share a request.
    await null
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

function lastOutcomeOf(response: Body<(typeof takeApi)['response']>, settled: (isSent: boolean) => void): Taken {
  const is = outcomeKinds[response.outcome] ?? 'refused'
  switch (is) {
    case 'text':
      return { is, text: String(response.text), settled }
    case 'passed':
      return { is, settled }
    case 'no text':
      return { is, why: response.message }
    case 'refused': {
      const error = kafkaErrorName(response.errorCode) as Refused['error']
      return { is, refusal: { error, message: response.message } }
    }
    default:
      return { is }
  }
}

const noResponse: Refused = {
  error: 'COORDINATOR_NOT_AVAILABLE',
  message: 'the node that has the place of this group does not answer',
}
