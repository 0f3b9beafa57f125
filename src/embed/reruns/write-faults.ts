/** The faults of a rerun that meet a producer or a queue's worker. */
import { BoundedMap } from '../../base/bounded-map.ts'
import type { Verdict } from '../../broker/request/intercept.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { QueueCall } from '../../server/net/queue-call.ts'
import { parseReceipt, type Receipt } from '../../services/queues/leaders/messages.ts'
import type { ProduceRequest } from '../../wire/messages/produce.ts'
import { readBatchHeaderOfRope } from '../../wire/record-batch.ts'
import type { FaultPlan } from './fault-plan.ts'

const jobsMax = 10_000

export class WriteFaults {
  readonly #plan: FaultPlan
  /** By topic, the number of records that clients have sent. */
  readonly #sent = new Map<string, number>()
  /** The receipts of the deliveries that were not the last attempts of their jobs. */
  readonly #repeatable = new BoundedMap<string, true>(jobsMax)

  constructor(plan: FaultPlan) {
    this.#plan = plan
  }

  produce({ acks, topicData, transactionalId }: ProduceRequest, storage: Storage): Verdict | null {
    // A lost response doubles nothing in a transaction, and librdkafka 2.16 can hang after the closed connection.
    const kinds = transactionalId === null ? (['lost-response', 'refusal'] as const) : (['refusal'] as const)
    for (const { name, topicId, partitionData } of acks === 0 ? [] : topicData) {
      const topic = (storage.topicByName(name) ?? storage.topicById(topicId))?.name
      if (topic === undefined) continue
      const first = (this.#sent.get(topic) ?? 0) + 1
      const counts = partitionData.map(({ records }) => (records && readBatchHeaderOfRope(records)?.recordCount) ?? 0)
      const last = counts.reduce((sum, count) => sum + count, first - 1)
      this.#sent.set(topic, last)
      for (const kind of kinds) {
        const record = Math.min(Math.max(this.#plan.wantedAt(kind) ?? first, first), last)
        if (!this.#plan.offer(kind, { topic, record })) continue
        const write = `the write of record ${record} that clients sent to the topic ${topic}`
        this.#plan.sentence =
          kind === 'refusal'
            ? `The broker refused ${write} once, with the retriable error NOT_ENOUGH_REPLICAS.`
            : `The broker stored ${write}, and its response was lost.`
        return kind === 'refusal' ? { do: 'answer', error: 'NOT_ENOUGH_REPLICAS' } : { do: 'lose' }
      }
    }
    return null
  }

  /** Turns the acceptance of a job into a release, which is what the broker does if the worker dies before it. */
  async passQueueCall<T>(work: () => Promise<T>, call: QueueCall<T>): Promise<T> {
    const { action, body } = call
    const topic = String(body.topic)
    const keyOf = (receipt: string) => `${call.group} ${topic} ${receipt}`
    if (action === 'acknowledge' && Array.isArray(body.acknowledgements)) {
      body.acknowledgements = body.acknowledgements.map(given => {
        if (given?.type !== 'accept' || !this.#repeatable.get(keyOf(given.receipt))) return given
        const { partition, offset } = parseReceipt(given.receipt) as Receipt
        if (!this.#plan.offer('repeated-job', { topic, partition, offset })) return given
        this.#plan.sentence = `The job at ${this.#plan.describe(topic, partition, offset)} ran again, because its completion was lost.`
        return { receipt: given.receipt, type: 'release', delayMs: 0 }
      })
    }
    const outcome = await work()
    const taken = (action === 'take' && call.resultOf(outcome)?.records) || []
    for (const { receipt, deliveryCount, attempts } of taken as {
      receipt: string
      deliveryCount: number
      attempts: number
    }[])
      if (deliveryCount < attempts) this.#repeatable.set(keyOf(receipt), true)
    return outcome
  }
}
