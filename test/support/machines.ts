/**
 * A cluster of real processes, each as `tidelog start --peers …` runs it on a machine of its own. Every node reaches the others by links
 * that a test can cut, and keeps its ports and its directory over all of its lives.
 */
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { apis } from '../../src/wire/api-keys.ts'
import { ask } from './http.ts'
import { KafkaClient } from './kafka-client.ts'
import { type Cut, Link } from './link.ts'
import { steadyPort, Tidelog, type TidelogOptions } from './tidelog.ts'
import { eventually } from './waiting.ts'

export interface MachinesOptions {
  /** Of the folders for all nodes. */
  readonly dir: string
  readonly nodes?: number
  /** False: they reach each other directly, and nothing can be cut. */
  readonly canBeCut?: boolean
  readonly set?: Readonly<Record<string, string | number>>
  /** For all nodes. */
  readonly flags?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
}

export interface PartitionFacts {
  readonly topic: string
  readonly partition: number
  /** -1: none. */
  readonly leader: number
  readonly replicas: readonly number[]
  readonly inSync: readonly number[]
}

const wholeMsMax = 45_000

export class Machines implements AsyncDisposable {
  readonly nodes: readonly Machine[]
  /** By who connects and to whom: `2>1`. */
  readonly #links: ReadonlyMap<string, Link>

  private constructor(nodes: readonly Machine[], links: ReadonlyMap<string, Link>) {
    this.nodes = nodes
    this.#links = links
  }

  /** Every node has its ports, and none is started. */
  static async layOut(options: MachinesOptions): Promise<Machines> {
    const { dir, nodes: count = 3, canBeCut = true, set = {}, flags: more = [], env = {} } = options
    const ids = Array.from({ length: count }, (_, index) => index + 1)
    const ports = new Map<number, readonly [number, number, number, number]>()
    for (const id of ids)
      ports.set(id, [await steadyPort(), await steadyPort(), await steadyPort(), await steadyPort()])
    const links = new Map<string, Link>()
    const nodes: Machine[] = []
    for (const id of ids) {
      const [port, textPort, httpPort] = ports.get(id) as readonly [number, number, number, number]
      const entries: string[] = []
      for (const other of ids) {
        const otherPort = ports.get(other)?.[3] as number
        const link = other === id || !canBeCut ? null : await Link.to(otherPort)
        if (link !== null) links.set(`${id}>${other}`, link)
        entries.push(`${other}@127.0.0.1:${link?.port ?? otherPort}`)
      }
      const flags = ['--node-id', String(id), '--peers', entries.join(','), ...more]
      nodes.push(new Machine(id, { dataDir: join(dir, `node-${id}`), port, textPort, httpPort, set, flags, env }))
    }
    return new Machines(nodes, links)
  }

  static async start(options: MachinesOptions): Promise<Machines> {
    const cluster = await Machines.layOut(options)
    await cluster.startAll()
    return cluster
  }

  async startAll(): Promise<void> {
    await Promise.all(this.nodes.map(node => node.start()))
  }

  node(nodeId: number): Machine {
    const node = this.nodes.find(each => each.nodeId === nodeId)
    if (node === undefined) throw new RangeError(`there is no node ${nodeId}`)
    return node
  }

  /** For clients: all of them. */
  get address(): string {
    return this.nodes.map(({ port }) => `127.0.0.1:${port}`).join(',')
  }

  /** Between the two, whoever connected. */
  cut(one: number, other: number, how: Cut): void {
    for (const link of this.#between(one, other)) link.cut(how)
  }

  /** Between any two nodes. */
  setRoundTrip(roundTripMs: number): void {
    for (const link of this.#links.values()) link.oneWayMs = roundTripMs / 2
  }

  heal(): void {
    for (const link of this.#links.values()) link.heal()
  }

  /** Every partition as a node shows it. */
  async partitions(nodeId: number): Promise<PartitionFacts[]> {
    await using client = await KafkaClient.connect(this.node(nodeId).port)
    const { topics } = await client.call(apis.metadata, 12, { topics: null, allowAutoTopicCreation: false })
    return topics.flatMap(({ name, partitions }) =>
      partitions.map(({ partitionIndex, leaderId, replicaNodes, isrNodes }) => ({
        topic: name ?? '',
        partition: partitionIndex,
        leader: leaderId,
        replicas: replicaNodes,
        inSync: isrNodes,
      })),
    )
  }

  /** Who leads a partition, as a node that is up knows it; throws while nobody does. */
  async leaderOf(topic: string, partition: number): Promise<Machine> {
    const up = this.nodes.find(node => node.isRunning)
    const partitions = up === undefined ? [] : await this.partitions(up.nodeId)
    const found = partitions.find(each => each.topic === topic && each.partition === partition)
    return this.node(found?.leader ?? -1)
  }

  /** Every node is ready, every partition has a leader and all of its copies, and all nodes say the same of it. */
  async whole(waitMs = wholeMsMax): Promise<void> {
    let why = ''
    const isWhole = async () => {
      why = await this.#flaw().catch(error => String(error))
      return why === ''
    }
    await eventually(waitMs, 'a whole cluster', isWhole, 100).catch(error => {
      throw new Error(`${(error as Error).message}: ${why}`)
    })
  }

  async #flaw(): Promise<string> {
    const seen: string[] = []
    for (const { nodeId, httpPort } of this.nodes) {
      // Without a quorum it goes by what was true before.
      const { status, text } = await ask(httpPort, '/readyz')
      if (status !== 200) return `node ${nodeId} says ${text}`
      const partitions = await this.partitions(nodeId)
      const copies = Math.min(3, this.nodes.length)
      for (const { topic, partition, leader, replicas, inSync } of partitions) {
        if (leader < 0 || replicas.length !== copies || inSync.length !== copies) {
          return `node ${nodeId} says that ${topic}-${partition} has leader ${leader}, copies ${replicas}, in sync ${inSync}`
        }
      }
      seen.push(partitions.map(({ topic, partition, leader }) => `${topic}-${partition}: ${leader}`).join(', '))
    }
    return new Set(seen).size === 1 ? '' : `the nodes do not agree who leads: ${seen.join(' | ')}`
  }

  /** Leaves in a folder what each node has said, and what it knows now. */
  async saveFacts(folder: string, login?: string): Promise<void> {
    for (const node of this.nodes)
      await node.saveFacts(join(folder, `node-${node.nodeId}`), await this.#topicsSeenBy(node.nodeId), login)
  }

  async #topicsSeenBy(nodeId: number): Promise<Set<string>> {
    const partitions = await this.partitions(nodeId).catch(() => [])
    return new Set(partitions.map(({ topic }) => topic))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes) await node.kill()
    for (const link of this.#links.values()) await link[Symbol.asyncDispose]()
  }

  #between(one: number, other: number): Link[] {
    return [`${one}>${other}`, `${other}>${one}`].flatMap(name => this.#links.get(name) ?? [])
  }
}

export class Machine {
  readonly nodeId: number
  /** Of its newest life, and of the next. */
  options: TidelogOptions & { readonly port: number; readonly textPort: number; readonly httpPort: number }
  readonly #lives: Tidelog[] = []

  constructor(nodeId: number, options: Machine['options']) {
    this.nodeId = nodeId
    this.options = options
  }

  get port(): number {
    return this.options.port
  }

  get textPort(): number {
    return this.options.textPort
  }

  get httpPort(): number {
    return this.options.httpPort
  }

  /** Its newest life. */
  get process(): Tidelog {
    const last = this.#lives.at(-1)
    if (last === undefined) throw new Error(`node ${this.nodeId} was never started`)
    return last
  }

  get isRunning(): boolean {
    return this.#lives.at(-1)?.isRunning === true
  }

  /** Of all its lives. */
  get said(): string {
    return this.#lives.map(({ pid, stderr }, life) => `--- life ${life + 1}, process ${pid}\n${stderr}`).join('')
  }

  /** Saves its log, and what it knows now of the cluster and of these topics, in files whose paths begin with `prefix`. */
  async saveFacts(prefix: string, topics: Iterable<string>, login?: string): Promise<void> {
    const headers = login === undefined ? {} : { authorization: `Basic ${btoa(login)}` }
    await mkdir(dirname(prefix), { recursive: true })
    await writeFile(`${prefix}.log`, this.said)
    if (!this.isRunning) return
    for (const path of ['/api/v1/cluster', ...Array.from(topics, topic => `/api/v1/topics/${topic}/segments`)]) {
      const text = await ask(this.httpPort, path, { headers }).then(({ text }) => text, String)
      await writeFile(`${prefix}${path.replaceAll('/', '-')}.json`, text)
    }
  }

  /** Stops in order, and goes on with other settings or another program. */
  async restart(options: Partial<Machine['options']> = {}): Promise<void> {
    const { code } = await this.process.stop()
    if (code !== 0) throw new Error(`node ${this.nodeId} stopped with ${code}: ${this.process.stderr}`)
    this.options = { ...this.options, ...options }
    await this.start()
  }

  /** Without waiting for anything. */
  spawn(): Tidelog {
    const process = Tidelog.spawn(this.options)
    this.#lives.push(process)
    return process
  }

  async start(): Promise<void> {
    await this.spawn().ready()
  }

  async kill(): Promise<void> {
    await this.#lives.at(-1)?.kill()
  }
}
