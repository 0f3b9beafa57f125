/** The steady input of an application. */
import { setTimeout as sleep } from 'node:timers/promises'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { eventually } from '../../test/support/waiting.ts'
import { type ApplicationCluster, partitions, waitMsMax } from './cluster.ts'

const pauseMs = 100

export class Feed implements AsyncDisposable {
  readonly #running: Promise<void>
  #steps = 0
  #isStopped = false

  constructor(step: (index: number) => Promise<unknown>) {
    this.#running = (async () => {
      for (; !this.#isStopped; await sleep(pauseMs)) await step(this.#steps++)
    })()
  }

  /** The steps that have begun. */
  get steps(): number {
    return this.#steps
  }

  stop(): Promise<void> {
    this.#isStopped = true
    return this.#running
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }
}

export const numbersBelow = (count: number) => Array.from({ length: count }, (_, number) => number)

/** Writes 0, 1, 2 and so on to the topic `in`, each exactly once. */
export async function feedNumbers(site: ApplicationCluster): Promise<Feed> {
  await using first = await KafkaClient.connect(site.cluster.node(1).port)
  const request = { transactionalId: null, transactionTimeoutMs: waitMsMax }
  const { producerId, producerEpoch } = await first.call(apis.initProducerId, 4, request)
  return new Feed(number => {
    const partition = number % partitions.length
    const baseSequence = Math.floor(number / partitions.length)
    const record = { value: `${number}`, timestampMs: Date.now() }
    const batch = buildBatch([record], { producerId, producerEpoch, baseSequence })
    const send = async (client: KafkaClient) => (await client.produce('in', partition, batch)).error === 'NONE'
    const isStored = () => site.atLeader('in', partition, send).catch(() => false)
    return eventually(waitMsMax, `the write of ${number}`, isStored, pauseMs)
  })
}
