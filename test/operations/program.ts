/**
 * A program that somebody has in service: it writes with kafkajs and processes what it reads, with settings as they come. It knows nothing of
 * what is done to the brokers, so any error that reaches it is one too many.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import {
  type Consumer,
  type ConsumerConfig,
  Kafka,
  type KafkaConfig,
  logLevel,
  Partitioners,
  type Producer,
} from 'kafkajs'
import { leave } from '../support/kafkajs.ts'
import { eventually } from '../support/waiting.ts'

const restMs = 10
/** So that members of a group hear of each other within a second; else it takes five. */
const soon = { maxWaitTimeInMs: 300, heartbeatInterval: 300 }
const readMsMax = 20_000

export interface ProgramOptions {
  readonly config: KafkaConfig
  readonly topic: string
  readonly group: string
  /** What the group has read: programs that share one share this. */
  readonly processed: Set<string>
  readonly consumer?: Pick<ConsumerConfig, 'sessionTimeout'>
}

export class Program implements AsyncDisposable {
  readonly #options: ProgramOptions
  readonly #producer: Producer
  readonly #consumer: Consumer
  readonly #acknowledged: string[] = []
  readonly #errors: unknown[] = []
  #writing: Promise<void> = Promise.resolve()
  #joins = 0
  #isOver = false
  #leaving: Promise<unknown> | null = null

  private constructor(options: ProgramOptions) {
    const { config, group } = options
    this.#options = options
    const kafka = new Kafka({ ...config, logLevel: logLevel.NOTHING })
    this.#producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
    this.#consumer = kafka.consumer({ groupId: group, ...soon, ...options.consumer })
    this.#consumer.on('consumer.group_join', () => this.#joins++)
    this.#consumer.on('consumer.crash', ({ payload }) => this.#errors.push(payload.error))
  }

  /** Resolves when something that it wrote was read. */
  static async start(options: ProgramOptions): Promise<Program> {
    const program = new Program(options)
    await program.#start()
    return program
  }

  /** Resolves when all that is acknowledged by now, and something at least, has been read. */
  async readAll(): Promise<void> {
    const due = Math.max(1, this.#acknowledged.length)
    await eventually(readMsMax, 'reading what was written', () => {
      this.#check()
      const written = this.#acknowledged.slice(0, due)
      return written.length === due && written.every(value => this.#options.processed.has(value))
    })
  }

  /**
   * A second instance joins the group, writes, reads and leaves. Call this between restarts of brokers: kafkajs 2.2.4 counts a consumer's five
   * retries from one rebalance to the next, however well it reads in between, so many restarts use them up by chance.
   */
  async rebalance(): Promise<void> {
    // The coordinator may be moving back to the restarted node. kafkajs sends LeaveGroup only once, and Kafka's protocol does not hand a
    // pending rebalance to the next coordinator. Then only the session timeout removes the member, so it gets the shortest one.
    await using other = await Program.start({ ...this.#options, consumer: { sessionTimeout: 6_000 } })
    const joins = this.#joins
    await other.stop()
    // A coordinator stores the members when a rebalance ends. If it stopped before, the next one would wait for the member that has left.
    await eventually(readMsMax, 'the rebalance', () => this.#joins > joins)
  }

  /** Ends it in order; its group must have read all that it wrote; gives how much that was. */
  async stop(): Promise<number> {
    this.#isOver = true
    await this.#writing
    await this.readAll()
    await this.#leave()
    this.#check()
    return this.#acknowledged.length
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true
    await this.#leave().catch(() => undefined)
  }

  async #start(): Promise<void> {
    const { topic, processed } = this.#options
    await Promise.all([this.#producer.connect(), this.#consumer.connect()])
    await this.#consumer.subscribe({ topic, fromBeginning: true })
    await this.#consumer.run({ eachMessage: async ({ message }) => void processed.add(String(message.value)) })
    this.#writing = this.#write(String(performance.now())).catch(error => void this.#errors.push(error))
    await this.readAll()
  }

  async #write(run: string): Promise<void> {
    for (let number = 0; !this.#isOver; number++) {
      const value = `${run}/${number}`
      await this.#producer.send({ topic: this.#options.topic, messages: [{ key: String(number % 8), value }] })
      this.#acknowledged.push(value)
      await sleep(restMs)
    }
  }

  #check(): void {
    if (this.#errors.length > 0) throw new AggregateError(this.#errors, `the program had an error: ${this.#errors[0]}`)
  }

  #leave(): Promise<unknown> {
    this.#leaving ??= Promise.all([this.#producer.disconnect(), leave(this.#consumer)])
    return this.#leaving
  }
}
