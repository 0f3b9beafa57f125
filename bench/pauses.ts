/** Clients that write one record after the other, and know when which was acknowledged: by them one sees for how long a fault is felt. */
import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { Kafka, logLevel } from 'kafkajs'
import { buildBatch } from '../src/wire/build-batch.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { eventually } from '../test/support/waiting.ts'
import { compile, type Program } from './compile.ts'
import { javaArguments } from './java-load.ts'

const everyMs = 10
const pauseMsMax = 60_000

interface Acknowledged {
  readonly askedMs: number
  readonly atMs: number
}

export abstract class Watcher implements AsyncDisposable {
  abstract readonly name: string
  protected readonly acknowledged: Acknowledged[] = []

  /** When the first record was acknowledged that was sent after that moment. */
  async firstAskedAfter(fromMs: number): Promise<number> {
    const first = () => this.acknowledged.find(({ askedMs }) => askedMs > fromMs)
    await eventually(pauseMsMax, `an acknowledgement for ${this.name}`, () => first() !== undefined, 1)
    return first()?.atMs as number
  }

  longestGapSince(fromMs: number): number {
    const at = this.acknowledged.map(({ atMs }) => atMs).filter(atMs => atMs >= fromMs)
    return Math.max(...at.map((atMs, i) => atMs - (at[i - 1] ?? fromMs)))
  }

  abstract [Symbol.asyncDispose](): Promise<void>
}

/** Asks every node at once and again, and so sees what the cluster does, without any client's habits. */
export class RawWatcher extends Watcher {
  readonly name = 'all nodes asked'
  readonly #topic: string
  /** Null while it connects. */
  readonly #clients = new Map<number, KafkaClient | null>()
  readonly #asking = new Set<number>()
  readonly #batch = buildBatch([{ value: 'x'.repeat(100) }])
  readonly #timer: NodeJS.Timeout

  constructor(ports: readonly number[], topic: string) {
    super()
    this.#topic = topic
    this.#timer = setInterval(() => {
      for (const port of ports) void this.#ask(port)
    }, everyMs)
  }

  async #ask(port: number): Promise<void> {
    const client = this.#clients.get(port)
    // One request at a time: after a refusal, the broker refuses the requests behind it too, until the client pauses.
    if (client === null || this.#asking.has(port)) return
    if (client === undefined || client.isClosed) {
      this.#clients.set(port, null)
      this.#clients.set(port, (await KafkaClient.connect(port).catch(() => undefined)) as KafkaClient)
      return
    }
    const askedMs = performance.now()
    this.#asking.add(port)
    const { error } = await client.produce(this.#topic, 0, this.#batch).catch(() => ({ error: 'no answer' }))
    this.#asking.delete(port)
    if (error === 'NONE') this.acknowledged.push({ askedMs, atMs: performance.now() })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer)
    for (const client of this.#clients.values()) await client?.[Symbol.asyncDispose]()
  }
}

/** As it comes: it looks for the new leader after a refusal, and waits longer from try to try. */
export class KafkajsWatcher extends Watcher {
  readonly name = 'kafkajs'
  readonly #running: Promise<void>
  #isStopped = false

  constructor(ports: readonly number[], topic: string) {
    super()
    this.#running = this.#run(ports, topic)
  }

  async #run(ports: readonly number[], topic: string): Promise<void> {
    const kafka = new Kafka({ brokers: ports.map(port => `127.0.0.1:${port}`), logLevel: logLevel.NOTHING })
    const producer = kafka.producer()
    await producer.connect()
    while (!this.#isStopped) {
      const askedMs = performance.now()
      const isDone = await producer.send({ topic, messages: [{ value: 'x' }] }).then(
        () => true,
        () => false,
      )
      if (isDone) this.acknowledged.push({ askedMs, atMs: performance.now() })
      await new Promise(resolve => setTimeout(resolve, everyMs))
    }
    await producer.disconnect()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true
    await this.#running
  }
}

interface PacedLoad {
  readonly everyMs: number
  /** The number of partitions, which get the records in turn. */
  readonly partitions: number
  /** Configs of librdkafka, as `name=value`. */
  readonly settings: readonly string[]
}

interface PacedClient {
  readonly name: string
  readonly command: readonly [string, ...string[]]
  /** Deleted at the end. */
  readonly compiled?: Program
}

/** A producer in another process, which sends at a fixed pace however long its acknowledgements take. */
export class PacedWatcher extends Watcher {
  readonly name: string
  readonly #compiled: Program | undefined
  readonly #child: ChildProcess
  readonly #everyMs: number

  private constructor(client: PacedClient, ports: readonly number[], topic: string, load: PacedLoad) {
    super()
    this.name = client.name
    this.#compiled = client.compiled
    this.#everyMs = load.everyMs
    const [program, ...words] = client.command
    const brokers = ports.map(port => `127.0.0.1:${port}`).join()
    const child = spawn(program, [...words, brokers, topic, String(load.everyMs), String(load.partitions)], {
      stdio: ['pipe', 'pipe', 'inherit'],
      env: { CLIENT_SETTINGS: load.settings.join('\n'), ...process.env },
    })
    this.#child = child
    // Both count from the machine's monotonic clock.
    const originMs = Number(process.hrtime.bigint()) / 1e6 - performance.now()
    createInterface({ input: child.stdout }).on('line', line => {
      const [askedMs = 0, atMs = 0] = line.split(' ').map(Number)
      this.acknowledged.push({ askedMs: askedMs - originMs, atMs: atMs - originMs })
    })
  }

  /** Null, after a word about it, where it cannot be compiled. */
  static async librdkafka(
    ports: readonly number[],
    topic: string,
    load: PacedLoad = { everyMs, partitions: 1, settings: [] },
  ): Promise<PacedWatcher | null> {
    const compiled = await compile('rdkafka-paced', ['rdkafka'])
    return compiled && new PacedWatcher({ name: 'librdkafka', command: [compiled.path], compiled }, ports, topic, load)
  }

  static async java(ports: readonly number[], topic: string, load: PacedLoad): Promise<PacedWatcher> {
    const command = ['java', ...(await javaArguments()), 'Paced'] as const
    return new PacedWatcher({ name: 'Java', command }, ports, topic, load)
  }

  /** The longest wait among the records that were acknowledged since `fromMs` or are still waiting. */
  longestWaitSince(fromMs: number): number {
    const due = this.acknowledged.map(({ askedMs }) => askedMs).sort((a, b) => a - b)
    // Records are due at a fixed pace, so the first gap is the oldest record that still waits.
    const beforeGapMs = due.find((ms, i) => (due[i + 1] ?? Infinity) - ms > 1.5 * this.#everyMs) ?? fromMs
    return this.acknowledged.reduce(
      (longest, { askedMs, atMs }) => (atMs < fromMs ? longest : Math.max(longest, atMs - askedMs)),
      performance.now() - beforeGapMs - this.#everyMs,
    )
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.stdin?.end()
    await new Promise(resolve => this.#child.once('close', resolve))
    await this.#compiled?.[Symbol.asyncDispose]()
  }
}
