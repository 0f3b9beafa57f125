/** A program that calls `kafka.transaction` over several partitions. Some callbacks throw, or have a record that fails. */
import { TransactionError } from '../../../../src/clients/kafka/api/errors.ts'
import type { Transaction } from '../../../../src/clients/kafka/api/types.ts'
import { formatError } from '../../../single/world.ts'
import type { NodesCluster } from '../../cluster.ts'
import { topicName } from '../../run.ts'
import { type ClientProcess, handlerFailure } from '../process.ts'
import type { Kind } from '../producer.ts'
import type { Attempted } from './oracle.ts'

/** Transactions write to this topic too, and no group consumes it. */
export const sideTopic = 'audit'
const dayMs = 86_400_000

export class Writers {
  readonly attempted: Attempted[] = []
  /** By process, when its newest committed transaction began. */
  readonly committedMs = new Map<ClientProcess, number>()
  readonly #cluster: NodesCluster

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
  }

  /** Two loops in one process make their calls take turns. */
  start(process: ClientProcess, onFenced: () => void): void {
    const loops = process.prng.pick([1, 2])
    for (let left = loops; left > 0; left--) {
      this.#cluster.spawn(async () => {
        while (process.state === 'running') {
          await this.#transact(process, onFenced)
          await process.sleep(loops * process.prng.pick([1, 1500]) * process.prng.float())
        }
      })
    }
  }

  async #transact(process: ClientProcess, onFenced: () => void): Promise<void> {
    const cluster = this.#cluster
    const { prng } = process
    const attempt: Attempted = { name: `${process.name}:${this.attempted.length}`, values: [], outcome: 'aborted' }
    this.attempted.push(attempt)
    const abort = new AbortController()
    if (prng.chance(0.08)) process.after(100 * prng.float(), () => abort.abort())
    const beganMs = cluster.scheduler.nowMs
    try {
      await process.kafka.transaction(tx => this.#write(process, attempt, tx), { signal: abort.signal })
      attempt.outcome = 'committed'
      this.committedMs.set(process, beganMs)
      cluster.count('client: transactions committed')
    } catch (error) {
      // A callback passes on the failure of a record that it awaits.
      const { code = 'thrown' } = error as { code?: string }
      if (error !== handlerFailure && code === 'thrown') process.broken('uncaught error', formatError(error))
      attempt.outcome = error instanceof TransactionError ? error.outcome : 'aborted'
      cluster.count(`client: transactions ${attempt.outcome}: ${code}`)
      if (code === 'FENCED') onFenced()
    }
    process.note(`${attempt.name} is ${attempt.outcome}`)
  }

  async #write(process: ClientProcess, attempt: Attempted, tx: Transaction): Promise<void> {
    const { prng, kafka } = process
    process.note(`${attempt.name} begins`)
    for (let calls = prng.between(1, 5); calls > 0; calls--) {
      const topic = kafka.topic(prng.pick([topicName, sideTopic]), { codec: 'string' })
      const records = Array.from({ length: prng.pick([1, 1, 3]) }, () => {
        const kind: Kind = prng.chance(0.1) ? prng.pick(['flaky', 'flaky', 'poison', 'future']) : 'good'
        const value = `${attempt.name}:${attempt.values.length} ${kind}|`
        attempt.values.push(value)
        const timestampMs = kind === 'future' ? this.#cluster.scheduler.wallMs + 2 * dayMs : undefined
        return { key: value, value, timestampMs }
      })
      const call = tx.produce(topic, records)
      if (prng.chance(0.6)) await call
      if (prng.chance(0.4)) await process.sleep(prng.pick([2, 100]) * prng.float())
    }
    if (prng.chance(0.2)) throw handlerFailure
    if (!tx.signal.aborted) attempt.outcome = 'unknown'
  }
}
