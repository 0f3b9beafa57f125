/**
 * Transactions by kafkajs, read by kcat with `read_committed`. Each transaction writes its name into every partition, and commits its
 * number as the offset of a group. Readers must find it once in all partitions or in none, as its producer was told, and the group's
 * offset must be that of the last transaction that they find.
 */
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Kafka, Partitioners, type Producer } from 'kafkajs'
import type { Prng } from '../../src/base/prng.ts'
import { byPartition } from '../support/kafkajs.ts'
import { spawnKcat } from '../support/kcat.ts'
import { eventually } from '../support/waiting.ts'
import { kcatPatience } from './cluster-readers.ts'
import { kafkajsClient } from './kafkajs-client.ts'

export const ledger = 'ledger'
export const ledgerPartitions = [0, 1, 2]

export type Outcome = 'committed' | 'aborted' | 'unknown'

const abortedShare = 0.25
const readMsMax = 60_000

/** One transactional id. Its last transaction is committed, so that none stays open and readers know the end. */
export class LedgerWriter {
  readonly name: string
  /** By the transaction's number. */
  readonly outcomes: Outcome[] = []
  readonly ended: Promise<void>
  readonly #kafka: Kafka
  readonly #prng: Prng
  #isStopping = false

  constructor(address: string, name: string, prng: Prng) {
    this.name = name
    this.#prng = prng
    this.#kafka = kafkajsClient(address, name)
    this.ended = this.#run()
  }

  count(outcome: Outcome): number {
    return this.outcomes.filter(each => each === outcome).length
  }

  stop(): void {
    this.#isStopping = true
  }

  /** The offset that its transactions have committed for its group. */
  async position(): Promise<number> {
    const admin = this.#kafka.admin()
    await admin.connect()
    try {
      const [found] = await admin.fetchOffsets({ groupId: this.name, topics: [ledger] })
      return Number(found?.partitions.find(({ partition }) => partition === 0)?.offset)
    } finally {
      await admin.disconnect()
    }
  }

  get #isOver(): boolean {
    return this.#isStopping && this.outcomes.at(-1) === 'committed'
  }

  async #run(): Promise<void> {
    while (!this.#isOver) {
      const producer = this.#kafka.producer({
        transactionalId: this.name,
        idempotent: true,
        maxInFlightRequests: 1,
        createPartitioner: Partitioners.DefaultPartitioner,
        retry: { retries: 20 },
      })
      try {
        await producer.connect()
        while (!this.#isOver) await this.#transact(producer)
      } catch {
        // As in an application, a new producer takes over and fences this one.
        await sleep(100)
      }
      await producer.disconnect()
    }
  }

  async #transact(producer: Producer): Promise<void> {
    const transaction = await producer.transaction()
    const number = this.outcomes.push('aborted') - 1
    const messages = ledgerPartitions.map(partition => ({ partition, value: `${this.name} ${number}` }))
    for (const part of byPartition(messages)) await transaction.send({ topic: ledger, acks: -1, messages: part })
    const topics = [{ topic: ledger, partitions: [{ partition: 0, offset: String(number) }] }]
    await transaction.sendOffsets({ consumerGroupId: this.name, topics })
    // Most faults should find a transaction open.
    await sleep(this.#prng.between(0, 400))
    if (this.#prng.chance(abortedShare)) return await transaction.abort()
    this.outcomes[number] = 'unknown'
    await transaction.commit()
    this.outcomes[number] = 'committed'
  }
}

/** Reads the ledger from its beginning, and goes on until `finish`. */
export class LedgerReader {
  /** The values of each partition. */
  readonly read: readonly string[][] = ledgerPartitions.map(() => [])
  readonly #child: ReturnType<typeof spawnKcat>
  #complaint = 'nothing'

  constructor(address: string) {
    const settings = [
      'isolation.level=read_committed',
      'topic.auto.offset.reset=error',
      'reconnect.backoff.max.ms=300',
      'fetch.wait.max.ms=100',
    ].flatMap(each => ['-X', each])
    const what = ['-t', ledger, '-o', 'beginning', '-f', '%p %s\n', ...kcatPatience]
    this.#child = spawnKcat(address, ['-C', '-E', '-u', '-q', ...what, ...settings])
    createInterface({ input: this.#child.stderr }).on('line', line => {
      if (!/transport failure|FAIL/.test(line)) this.#complaint = line
    })
    createInterface({ input: this.#child.stdout }).on('line', line => {
      this.read[Number(line[0])]?.push(line.slice(2))
    })
  }

  /** Waits for the last transaction of each writer, which must have ended. */
  async finish(writers: readonly LedgerWriter[]): Promise<readonly string[][]> {
    const lasts = writers.map(({ name, outcomes }) => `${name} ${outcomes.length - 1}`)
    const hasAll = () => this.read.every(values => lasts.every(last => values.includes(last)))
    try {
      await eventually(readMsMax, `reading ${lasts}`, hasAll)
      return this.read
    } catch (error) {
      const ends = this.read.map(values => values.at(-1))
      throw new Error(`${(error as Error).message}: kcat is at ${ends}, and complained of ${this.#complaint}`)
    } finally {
      this.#child.kill('SIGKILL')
    }
  }
}

/** What is wrong with the transactions of one writer in `read`, which has the values of each partition. */
export function judgeLedger(
  { name, outcomes }: Pick<LedgerWriter, 'name' | 'outcomes'>,
  read: readonly (readonly string[])[],
): string[] {
  const numbers = read.map(values =>
    values.filter(value => value.startsWith(`${name} `)).map(value => Number(value.slice(name.length))),
  )
  const disorders = numbers.flatMap((all, partition) =>
    all.flatMap((number, i) => {
      const at = `${ledger}-${partition}: ${name} ${number}`
      if (outcomes[number] === undefined) return [`${at} was never sent`]
      return i > 0 && number <= (all[i - 1] as number) ? [`${at} follows ${all[i - 1]}`] : []
    }),
  )
  const sets = numbers.map(all => new Set(all))
  const wrong = outcomes.flatMap((outcome, number) => {
    const found = sets.filter(set => set.has(number)).length
    const allowed = { committed: [sets.length], aborted: [0], unknown: [0, sets.length] }[outcome]
    return allowed.includes(found) ? [] : [`${name} ${number} is ${outcome}, and was read in ${found} partitions`]
  })
  return [...disorders, ...wrong]
}
