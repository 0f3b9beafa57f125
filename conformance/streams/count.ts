/**
 * Feeds the Streams program, kills the broker meanwhile, and looks whether every count came out once and in order: each update of a
 * key is one more than the one before, and the last is what was said.
 */
import { join } from 'node:path'
import { transactionApis } from '../../src/wire/api-keys.ts'
import { buildBatch, type RecordDraft } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { eventually } from '../../test/support/waiting.ts'
import { Unsupported } from '../harness/agent.ts'
import { Difference } from '../harness/expect.ts'
import type { CheckContext } from '../harness/language.ts'
import { JavaProgram } from '../java/program.ts'
import { serves } from '../scenarios/served.ts'
import { committedRecords, leaderOf } from '../scenarios/stored.ts'

export const PARTITIONS = 3
const ROUNDS = 3
const LINES = 300
/** After a kill: what was under way is noticed by its timeout of 10 s, which is looked for every 10 s. */
const COUNTED_MS = 60_000

const speakers = ['ada', 'bo', 'cy', 'di', 'eve', 'flo']
const countries = ['ch', 'de', 'ch', 'fr', 'de', 'fr']
const words = ['sea', 'tide', 'log', 'wave', 'salt']

export async function countExactly(context: CheckContext, args: readonly string[]): Promise<void> {
  const { broker, bootstrap } = context
  if (!(await serves(broker, transactionApis.endTxn))) throw new Unsupported('the broker has no transactions')
  const prefix = context.unique('streams')
  const feed = await Feed.open(context, prefix)
  await using dir = await tempDir()
  await using program = new JavaProgram([...args, bootstrap, prefix, join(dir.path, 'state')])
  for (let round = 0; round < ROUNDS; round++) {
    await feed.lines(LINES)
    if (round > 0) await broker.restart?.()
    await feed.counted(() => program.output)
  }
}

type Counts = ReadonlyMap<string, number>

async function arrived(
  { broker, signal }: CheckContext,
  topic: string,
  due: Counts,
  output: () => string,
): Promise<void> {
  const total = [...due.values()].reduce((sum, count) => sum + count, 0)
  let found: { readonly key: string; readonly value: string }[] = []
  try {
    await eventually(
      COUNTED_MS,
      'that all is counted',
      async () => {
        signal.throwIfAborted()
        const all = []
        for (let i = 0; i < PARTITIONS; i++) all.push(...(await committedRecords(broker, topic, i)))
        found = all.map(({ key, value }) => ({ key: String(key), value: String(value) }))
        return found.length >= total
      },
      200,
    )
  } catch (error) {
    throw new Difference(`${topic} has ${found.length} of ${total} updates: ${String(error)}\n${output()}`)
  }
  const counted = new Map<string, number>()
  for (const { key, value } of found) {
    const next = (counted.get(key) ?? 0) + 1
    if (Number(value) !== next) throw new Difference(`${topic}: “${key}” is counted ${value} after ${next - 1}`)
    counted.set(key, next)
  }
  for (const [key, count] of due) {
    if (counted.get(key) !== count) throw new Difference(`${topic}: “${key}” is ${counted.get(key)}, not ${count}`)
  }
}

/** What is said, and how often it should be counted. */
export class Feed {
  readonly #words = new Map<string, number>()
  readonly #windows = new Map<string, number>()
  readonly #context: CheckContext
  readonly #prefix: string
  readonly #startMs = Math.floor(Date.now() / 1_000) * 1_000
  #said = 0

  private constructor(context: CheckContext, prefix: string) {
    this.#context = context
    this.#prefix = prefix
  }

  static async open(context: CheckContext, prefix: string): Promise<Feed> {
    const feed = new Feed(context, prefix)
    await using client = await KafkaClient.connect(context.broker.port, context.broker.host)
    for (const name of ['lines', 'countries', 'words', 'windows'])
      await client.createTopic(`${prefix}-${name}`, PARTITIONS)
    const known = speakers.map((key, i) => ({ key, value: countries[i]!, timestampMs: feed.#startMs - 60_000 }))
    await feed.#write('countries', known)
    return feed
  }

  async lines(count: number): Promise<void> {
    const records = Array.from({ length: count }, () => {
      const i = this.#said++
      const speaker = i % speakers.length
      const timestampMs = this.#startMs + i * 20
      const line = [words[i % words.length]!, words[(i * 3 + 1) % words.length]!]
      for (const word of line) add(this.#words, `${countries[speaker]} ${word}`)
      add(this.#windows, `${speakers[speaker]} ${Math.floor(timestampMs / 1_000) * 1_000}`)
      return { key: speakers[speaker]!, value: line.join(' '), timestampMs }
    })
    await this.#write('lines', records)
  }

  /** A line that makes the application shut down. */
  async fail(): Promise<void> {
    await this.#write('lines', [{ key: speakers[0]!, value: 'fail', timestampMs: this.#startMs + this.#said * 20 }])
  }

  /** Waits until all lines so far are counted, and checks the counts. `output` is what the programs printed, for a failure. */
  async counted(output: () => string): Promise<void> {
    await arrived(this.#context, `${this.#prefix}-words`, this.#words, output)
    await arrived(this.#context, `${this.#prefix}-windows`, this.#windows, output)
  }

  /** Those of a speaker to one partition, the same in both topics. */
  async #write(name: string, records: readonly RecordDraft[]): Promise<void> {
    const topic = `${this.#prefix}-${name}`
    for (let partition = 0; partition < PARTITIONS; partition++) {
      const own = records.filter(({ key }) => speakers.indexOf(String(key)) % PARTITIONS === partition)
      if (own.length === 0) continue
      const leader = await leaderOf(this.#context.broker.host, this.#context.broker.port, topic, partition)
      await using client = await KafkaClient.connect(leader.port, leader.host)
      // Whether a batch whose answer is lost was written is not known, so it must not be sent twice: the broker is up here.
      const { error } = await client.produce(topic, partition, buildBatch(own))
      if (error !== 'NONE') throw new Error(`${topic}-${partition}: ${error}`)
    }
  }
}

const add = (counts: Map<string, number>, key: string) => counts.set(key, (counts.get(key) ?? 0) + 1)
