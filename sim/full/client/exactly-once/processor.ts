/** A program with a transactional consumer, which copies each input to the output. Its handlers are slow, and fail. */
import type { KafkaError } from '../../../../src/clients/kafka/api/errors.ts'
import type { Attempt, ConsumedRecord, Transactional } from '../../../../src/clients/kafka/api/types.ts'
import { formatError } from '../../../single/world.ts'
import { topicName } from '../../run.ts'
import { deadLetterTopic, drawProtocol, sessionTimeoutMs } from '../group.ts'
import type { ClientNetwork } from '../network.ts'
import { type ClientProcess, handlerFailure } from '../process.ts'
import { kindOf } from '../producer.ts'

export const outputTopic = 'invoices'
export const processorGroup = 'billing'

export class Processors {
  /** The inputs whose handler or output has failed at least once. */
  readonly failed = new Set<string>()
  /** While this holds, a few handlers take longer than a session or a transaction may. */
  hasSlowHandlers = true
  readonly #network: ClientNetwork

  constructor(network: ClientNetwork) {
    this.#network = network
  }

  start(process: ClientProcess, onFenced: () => void): void {
    const { prng, kafka } = process
    const input = kafka.topic(topicName, { codec: 'string' })
    const options = {
      ...drawProtocol(this.#network),
      group: processorGroup,
      transactional: true as const,
      attempts: 3,
      deadLetters: deadLetterTopic,
      backoff: () => 50 * prng.float(),
      graceMs: prng.pick([100, 1500]),
    }
    const consumer = prng.chance(0.5)
      ? input.consume(record => this.#handle(process, [record], record), options)
      : input.consumeBatches((records, batch) => this.#handle(process, records, batch), {
          ...options,
          size: prng.pick([3, 50]),
        })
    consumer.done.then(
      () => process.state === 'running' && process.broken('consumer ends', 'done resolves without a stop'),
      (error: KafkaError) =>
        error.code === 'FENCED' ? onFenced() : process.broken('consumer ends', formatError(error)),
    )
  }

  async #handle(
    process: ClientProcess,
    records: readonly ConsumedRecord<string>[],
    { attempt, tx, postpone }: Attempt & Transactional,
  ): Promise<void> {
    const { prng, kafka } = process
    const values = records.map(({ value }) => value ?? '')
    const noteFailure = () => {
      for (const value of values) this.failed.add(value)
    }
    process.note(`handles ${values[0]}`, records[0]?.offset, records.length)
    this.#network.cluster.count(
      `client: transactional handlers of ${records.length > 1 ? 'several records' : 'one record'}`,
    )
    const call = tx.produce(
      kafka.topic(outputTopic, { codec: 'string' }),
      values.map(value => ({ key: value, value })),
    )
    call.catch(noteFailure)
    // A handler that outlasts its transaction has failed too.
    const noteTimeout = () => tx.signal.reason?.code === 'TIMED_OUT' && noteFailure()
    tx.signal.addEventListener('abort', noteTimeout)
    if (prng.chance(0.7)) await call
    const isSlow = this.hasSlowHandlers && prng.chance(0.01)
    await process.sleep((isSlow ? 1.5 * sessionTimeoutMs : prng.pick([0, 20])) * prng.float())
    tx.signal.removeEventListener('abort', noteTimeout)
    const kinds = values.map(kindOf)
    if (kinds.includes('poison') || (kinds.includes('flaky') && attempt < 3 && prng.chance(0.7))) {
      noteFailure()
      throw handlerFailure
    }
    if (prng.chance(0.02)) postpone(100 * prng.float())
  }
}
