/** The brokers of `interfaces.ts`, and the topics and records that its work needs. */
import { Prng } from '../../src/base/prng.ts'
import { type EmbeddedBroker, startBroker } from '../../src/index.ts'
import { Cli } from '../../test/support/cli.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { kcat } from '../../test/support/kcat.ts'
import { Link } from '../../test/support/link.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { steadyPort, Tidelog } from '../../test/support/tidelog.ts'
import { endedChildrenCpuMs, familyCpuMs } from '../process.ts'

/** `schemas` is an empty topic, and `encoded` a full one for each schema, named as its subject. */
export type Needs = 'empty' | 'full' | 'schemas' | 'encoded'

interface Addresses {
  readonly address: string
  readonly httpPort: number
  readonly textPort: number
  readonly embedded?: EmbeddedBroker
}

export interface Task extends Addresses {
  readonly topic: string
  /** For a group, or anything else that must be new. */
  readonly name: string
  readonly lines: readonly string[]
  readonly input: string
}

const partitions = 3
const words = ['GET', 'timeout', 'résumé', 'cache', '"quoted"', 'пользователь', 'retry', 'upstream', '注文', 'ok']

/** Log events of 130 to 1,000 bytes. Only the last one has the level `fatal`. */
function linesOf(count: number): string[] {
  const random = new Prng(count)
  return Array.from({ length: count }, (_, at) =>
    JSON.stringify({
      micros: 1.8e15 + at * 977,
      level: at === count - 1 ? 'fatal' : random.pick(['info', 'warn']),
      message: Array.from({ length: 1 + random.between(0, 10) ** 2 }, () => random.pick(words)).join(' '),
      seconds: random.float(),
      labels: { pod: `web-${random.between(1, 500)}`, zone: random.pick(['a', 'b']) },
    }),
  )
}

const avroTypes = {
  micros: 'long',
  level: 'string',
  message: 'string',
  seconds: 'double',
  labels: { type: 'map', values: 'string' },
}
const schemas = {
  avro: JSON.stringify({
    type: 'record',
    name: 'Event',
    fields: Object.entries(avroTypes).map(([name, type]) => ({ name, type: ['null', type] })),
  }),
  protobuf: `syntax = "proto3"; message Event {
    int64 micros = 1; string level = 2; string message = 3; double seconds = 4; map<string, string> labels = 5; }`,
}

export class Site implements AsyncDisposable {
  readonly #addresses: Addresses
  readonly #admin: KafkaClient
  readonly #stack: AsyncDisposableStack
  readonly #brokerPid: number | undefined
  readonly #links: readonly Link[]
  readonly #topics = new Set<string>()
  #tasks = 0
  #hasSchemas = false

  constructor(addresses: Addresses, admin: KafkaClient, stack: AsyncDisposableStack, pid?: number, links: Link[] = []) {
    this.#addresses = addresses
    this.#admin = admin
    this.#stack = stack
    this.#brokerPid = pid
    this.#links = links
  }

  async prepare(needs: Needs, count: number): Promise<Task> {
    const { address } = this.#addresses
    const name = `task-${this.#tasks++}`
    const topic = needs === 'empty' || needs === 'schemas' ? name : `full-${count}`
    const lines = linesOf(count)
    const input = `${lines.join('\n')}\n`
    const cli = new Cli(address)
    if ((await this.#create(topic)) && topic !== name) await kcat(address, ['-P', '-t', topic], { input })
    for (const [type, text] of needs === 'schemas' || needs === 'encoded' ? Object.entries(schemas) : []) {
      if (!this.#hasSchemas) await cli.text(['schema', 'add', type, '-', '--type', type], text)
      if (needs === 'encoded' && (await this.#create(`${topic}-${type}`)))
        await cli.text(['produce', `${topic}-${type}`, '--schema', type], input)
    }
    this.#hasSchemas ||= needs === 'schemas' || needs === 'encoded'
    return { ...this.#addresses, topic, name, lines, input }
  }

  /** So far. The CPU time is that of this process, of the commands that it has run, and of the broker with its children. */
  used() {
    const brokerMs = this.#brokerPid === undefined ? 0 : familyCpuMs(this.#brokerPid)
    const { user, system } = process.cpuUsage()
    const ownMs = (user + system) / 1000 + endedChildrenCpuMs()
    return {
      cpuMs: ownMs + brokerMs,
      roundTrips: this.#links.reduce((sum, link) => sum + link.roundTrips, 0),
      bytes: this.#links.reduce((sum, link) => sum + link.bytes, 0),
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync()
  }

  /** Returns whether the topic is new. */
  async #create(topic: string): Promise<boolean> {
    if (this.#topics.has(topic)) return false
    this.#topics.add(topic)
    await this.#admin.createTopic(topic, partitions)
    return true
  }
}

/** With `oneWayMs`, clients reach the broker through links that delay and count. */
export async function processSite(oneWayMs: number | null): Promise<Site> {
  await using stack = new AsyncDisposableStack()
  const links: Link[] = []
  const reach = async (port: number) => {
    if (oneWayMs === null) return port
    const link = stack.use(await Link.to(port))
    link.oneWayMs = oneWayMs
    links.push(link)
    return link.port
  }
  const port = await steadyPort()
  const address = `127.0.0.1:${await reach(port)}`
  const dataDir = stack.use(await tempDir()).path
  const set = { 'group.initial.rebalance.delay.ms': 0 }
  const flags = ['--host', '127.0.0.1', '--advertise', address]
  const broker = stack.use(await Tidelog.start({ dataDir, port, httpPort: 0, textPort: 0, flags, set }))
  const addresses = { address, httpPort: await reach(broker.httpPort), textPort: await reach(broker.textPort) }
  return new Site(addresses, stack.use(await KafkaClient.connect(port)), stack.move(), broker.pid, links)
}

export async function embeddedSite(): Promise<Site> {
  await using stack = new AsyncDisposableStack()
  const embedded = stack.use(await startBroker())
  const admin = stack.use(await KafkaClient.connect(Number(embedded.bootstrap.split(':')[1])))
  return new Site({ address: embedded.bootstrap, httpPort: 0, textPort: 0, embedded }, admin, stack.move())
}
