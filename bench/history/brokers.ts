/** The brokers of one run, of tidelog or of Apache Kafka, with their disks and store, and what they have used. */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type ApacheKafka, asReleased, startApacheKafka } from '../../conformance/apache-kafka/start.ts'
import { run } from '../../test/power-cuts/drive.ts'
import { Machines } from '../../test/support/machines.ts'
import { MemoryGroup } from '../../test/support/memory-group.ts'
import { S3Server, s3Environment } from '../../test/support/s3-server.ts'
import { steadyPort, Tidelog, type TidelogOptions } from '../../test/support/tidelog.ts'
import { kafkaNode, type Node } from '../large/nodes.ts'
import { stepMsMax } from '../large/probe.ts'
import { cpuMs, diskReadBytes, javaCompilerCpuMs } from '../process.ts'
import { SlowS3 } from '../slow-s3.ts'
import { Clients, type JavaClients } from './clients.ts'
import { mountVolume, type VolumeCounts } from './volume.ts'

export interface BrokersOptions {
  readonly nodes?: number
  /** All nodes are on one simulated cloud volume. */
  readonly volume?: boolean
  /** An S3 server with the latencies of Amazon's. */
  readonly store?: boolean
  readonly memoryMib?: number
  /** Broker configs of both systems. */
  readonly configs?: Readonly<Record<string, string>>
  /** Of `tidelog start`. */
  readonly flags?: readonly string[]
}

export interface Setup {
  /** Null for Apache Kafka. */
  readonly checkout: string | null
  /** An empty folder. */
  readonly dir: string
  readonly java: JavaClients
}

/** The counts of a volume or a store are 0 without one. */
export interface Cost extends VolumeCounts {
  /** Of all nodes, without the JVM's compiler threads. */
  readonly cpuMs: number
  readonly tookMs: number
  /** What the nodes read from any disk, past the page cache. */
  readonly diskReadMb: number
  readonly gets: number
  readonly getMb: number
  readonly puts: number
  readonly putMb: number
}

export class Brokers {
  readonly #dir: string
  readonly #hasVolume: boolean
  #nodes: readonly Node[] = []
  #clients: Clients | null = null
  #store: SlowS3 | null = null
  #memory: MemoryGroup | null = null
  #volumeCounts = (): VolumeCounts => ({ readMb: 0, writes: 0, writtenMb: 0, writeMs: 0 })

  private constructor(dir: string, hasVolume: boolean) {
    this.#dir = dir
    this.#hasVolume = hasVolume
  }

  /** They run until the stack is disposed of. */
  static async start(setup: Setup, options: BrokersOptions, stack: AsyncDisposableStack): Promise<Brokers> {
    const brokers = new Brokers(join(setup.dir, 'nodes'), options.volume === true)
    await mkdir(brokers.#dir)
    if (options.volume) brokers.#volumeCounts = await mountVolume(brokers.#dir, stack)
    brokers.#nodes =
      setup.checkout === null
        ? await brokers.#startKafka(options, stack)
        : await brokers.#startTidelog(setup.checkout, setup.dir, options, stack)
    brokers.#clients = new Clients(setup.java, brokers.node(1).port, brokers.#nodes.length)
    stack.defer(() => setup.java.abandonAll())
    return brokers
  }

  get clients(): Clients {
    return this.#clients as Clients
  }

  /** Only with the option `store`. */
  get store(): SlowS3 {
    return this.#store as SlowS3
  }

  /** What the kernel cannot take back from a broker that has a memory limit. */
  get anonymousMib(): number {
    return (this.#memory?.anonymousBytes ?? Number.NaN) / 2 ** 20
  }

  get memoryKills(): number {
    return this.#memory?.kills ?? 0
  }

  node(nodeId: number): Node {
    return this.#nodes[nodeId - 1] as Node
  }

  async restart(): Promise<void> {
    await this.node(1).stop()
    await this.node(1).start()
  }

  /** Stops a node and deletes its data. */
  async wipe(nodeId: number): Promise<void> {
    await this.node(nodeId).stop()
    await rm(this.#dataDir(nodeId), { recursive: true })
  }

  /** The size of a node's segment files. */
  storedMb(nodeId = 1): number {
    const sizes = this.#segmentFiles(nodeId).map(path => statSync(path, { throwIfNoEntry: false })?.size ?? 0)
    return sizes.reduce((sum, bytes) => sum + bytes, 0) / 1e6
  }

  /** Writes what the kernel has yet to write of the first node's segment files. */
  async sync(): Promise<void> {
    // One sync of a volume is much faster than one for each file. A shared file system also has other programs' files.
    await run('sync', ...(this.#hasVolume ? ['--file-system', this.#dir] : [this.#dir, ...this.#segmentFiles(1)]))
  }

  /** Takes the segment files out of the page cache, as a day's traffic would. */
  async evict(): Promise<void> {
    await this.sync()
    const script = 'for file; do dd if="$file" iflag=nocache count=0 status=none; done'
    await run('sh', '-c', script, '', ...this.#segmentFiles(1))
  }

  /** The result of the work, and what the brokers used meanwhile. No node may start or stop in between. */
  async cost<T extends object>(work: () => Promise<T>): Promise<T & Cost> {
    const before = this.#totals()
    const result = await work()
    const used = Object.entries(this.#totals()).map(([name, total]) => [name, total - before[name as keyof Cost]])
    return { ...result, ...(Object.fromEntries(used) as Cost) }
  }

  #totals(): Cost {
    const sum = (of: (pid: number) => number) => this.#nodes.reduce((total, node) => total + of(node.pid()), 0)
    const traffic = this.#store?.traffic
    return {
      ...this.#volumeCounts(),
      cpuMs: sum(pid => cpuMs(pid) - javaCompilerCpuMs(pid)),
      tookMs: performance.now(),
      diskReadMb: sum(diskReadBytes) / 1e6,
      gets: traffic?.requests.get ?? 0,
      getMb: (traffic?.getBytes ?? 0) / 1e6,
      puts: traffic?.requests.put ?? 0,
      putMb: (traffic?.putBytes ?? 0) / 1e6,
    }
  }

  #dataDir(nodeId: number): string {
    return join(this.#dir, `node-${nodeId}`)
  }

  #segmentFiles(nodeId: number): string[] {
    const dataDir = this.#dataDir(nodeId)
    // Kafka has its partitions' folders at the top, beside those of its internal topics.
    const parent = existsSync(join(dataDir, 'topics')) ? join(dataDir, 'topics') : dataDir
    return pathsIn(parent, /^[^_].*-\d+$/).flatMap(folder => pathsIn(folder, /\.log$/))
  }

  async #startTidelog(checkout: string, dir: string, options: BrokersOptions, stack: AsyncDisposableStack) {
    const { nodes = 1, configs: set = {}, memoryMib } = options
    const flags = [...(options.flags ?? [])]
    if (options.store) {
      const server = stack.use(await S3Server.start(join(dir, 's3')))
      this.#store = stack.use(await SlowS3.before(server.endpoint))
      flags.push('--store', server.storeUrl().replace(server.endpoint, this.#store.endpoint))
    }
    if (memoryMib !== undefined) {
      this.#memory = stack.use(MemoryGroup.make(memoryMib << 20))
      if (this.#memory === null) throw new Error('this user may not make a memory cgroup')
    }
    const common = { set, flags, env: s3Environment }
    const all =
      nodes === 1
        ? [{ ...common, dataDir: this.#dataDir(1), port: await steadyPort() }]
        : (await Machines.layOut({ ...common, dir: this.#dir, nodes, canBeCut: false })).nodes.map(node => node.options)
    const own = { program: join(checkout, 'bin', 'tidelog'), under: this.#memory?.under ?? [] }
    return Promise.all(all.map((each, index) => tidelogNode(index + 1, { ...each, ...own }, stack)))
  }

  /** The first node is also the only controller. */
  async #startKafka({ nodes = 1, configs }: BrokersOptions, stack: AsyncDisposableStack): Promise<Node[]> {
    // A compiler thread that ended would take its CPU time out of the sum that is subtracted.
    const java = [...asReleased.java, '-XX:-UseDynamicNumberOfCompilerThreads']
    // By default, retention begins 30 s after the start.
    const common = { ...asReleased.configs, 'log.initial.task.delay.ms': '0', ...configs }
    const all: ApacheKafka[] = []
    for (let nodeId = 1; nodeId <= nodes; nodeId++) {
      const own = { 'log.dirs': this.#dataDir(nodeId), 'min.insync.replicas': String(Math.floor(nodes / 2) + 1) }
      const outfit = { java, configs: { ...common, ...own } }
      const kafka = await startApacheKafka(outfit, all[0] === undefined ? null : { cluster: all[0].cluster, nodeId })
      stack.defer(() => kafka.kill().then(() => kafka.stop()))
      all.push(kafka)
    }
    return all.map((kafka, index) => kafkaNode(index + 1, kafka))
  }
}

/** A folder that does not exist is empty. */
function pathsIn(folder: string, pattern: RegExp): string[] {
  const names = existsSync(folder) ? readdirSync(folder) : []
  return names.filter(name => pattern.test(name)).map(name => join(folder, name))
}

async function tidelogNode(
  nodeId: number,
  options: TidelogOptions & { readonly port: number },
  stack: AsyncDisposableStack,
): Promise<Node> {
  let tidelog = Tidelog.spawn(options)
  stack.defer(async () => {
    await tidelog.kill()
    for (const line of [...tidelog.logged('error'), ...tidelog.logged('fatal')].slice(-3)) console.log(`  ${line}`)
  })
  await tidelog.ready()
  return {
    nodeId,
    port: options.port,
    pid: () => tidelog.pid,
    start() {
      tidelog = Tidelog.spawn(options)
      return tidelog.ready()
    },
    stop() {
      tidelog.signal('SIGTERM')
      return tidelog.ended(stepMsMax)
    },
    kill: () => tidelog.kill(),
  }
}
