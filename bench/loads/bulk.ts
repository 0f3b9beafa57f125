/** Loads of 1 KB records in batches of a megabyte, as fast as librdkafka sends and reads them: on three nodes, from the disk, and inside TLS. */
import { execFile } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { TestAuthority, tlsFlags } from '../../test/support/certificates.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { steadyPort } from '../../test/support/tidelog.ts'
import { median, watchIdle } from '../machine.ts'
import { buildPaced, produceBeside } from '../pace.ts'
import { diskReadBytes, endedChildrenCpuMs } from '../process.ts'
import { buildClient, type Client } from '../rdkafka.ts'
import { forgetFiles } from '../systems/throughput.ts'
import { Figures } from '../table/figures.ts'
import {
  addressOf,
  type Checkout,
  createTopic,
  type Deployment,
  deleteTopic,
  deployKafka,
  deployTidelog,
} from './deployments.ts'
import { expectAllConsumed } from './load.ts'
import { eventLoopCpuMs, startCounts, usedCpuMs } from './meter.ts'
import { printProfile, startProfile } from './profile.ts'
import { idleName, takeTurns } from './turns.ts'

export interface Bulk {
  readonly rounds: number
  /** Of sizes and times; less than 1 only to check that a part works. */
  readonly scale: number
  readonly figures: Figures
  /** Prints a profile of the first deployment's last turn. */
  readonly isProfiled?: boolean
  /** Of librdkafka, for the consumers that catch up. */
  readonly settings?: Readonly<Record<string, string>>
}

const rowsOf = (name: string) => ({
  name,
  cpu: `${name}: CPU ms per MB`,
  main: `${name}: main thread, CPU ms per MB`,
  both: `${name}: broker and clients, CPU ms per MB`,
  rate: `${name}: MB/s`,
  idle: `${name}: ${idleName}`,
})

export const bulkRows = {
  large: rowsOf('large batches, 3 nodes'),
  cold: rowsOf('cold reads'),
  beside: rowsOf('cold reads beside single records'),
  warm: rowsOf('reads that others made before'),
  fresh: rowsOf('reads of what was just written'),
  written: rowsOf('large batches, 1 node'),
  groups: rowsOf('five groups that catch up'),
  lz4: rowsOf('lz4 batches of JSON'),
  zstd: rowsOf('zstd batches of JSON'),
  writtenByTls: rowsOf('large batches through TLS'),
  readByTls: rowsOf('reads through TLS'),
} as const

const partitions = 6
const valueBytes = 1000
/** By then tidelog has written what was produced to its segment files. */
const settleMs = 3_000
/** For this long after a read, tidelog writes through the page cache, which would favour the next read. */
const readersGoneMs = 10_000
const clientSecondsMax = 120
/** Fits in the log cache. */
const turnMegabytes = 200

/** One deployment, and how clients reach it. */
interface Way {
  readonly deployment: Deployment
  readonly address: string
  readonly settings?: Readonly<Record<string, string>>
}

interface Moved {
  readonly records: number
  readonly ms: number
}

export async function measureLarge(deployments: readonly Deployment[], bulk: Bulk): Promise<void> {
  await using clients = await BulkClients.build()
  const ways = deployments.map(deployment => ({ deployment, address: addressOf(deployment) }))
  const records = recordsIn(turnMegabytes * bulk.scale)
  for (const { deployment } of ways) await createTopic(deployment, 'large', partitions)
  await inTurns(ways, bulk, settleMs, bulkRows.large, {
    move: way => clients.produce(way, 'large', records),
    // What Kafka has not synced must not burden the next turn.
    before: () => run('sync'),
  })
  for (const way of ways) {
    await clients.consume(way, 'large', records * (bulk.rounds + 1))
    await deleteTopic(way.deployment, 'large')
  }
}

/** Each turn produces to a new topic, and reads it once. The log cache has the last third. */
export async function measureFresh(deployments: readonly Deployment[], bulk: Bulk): Promise<void> {
  await using clients = await BulkClients.build()
  const ways = waysTo(deployments, bulk)
  const records = recordsIn(3 * turnMegabytes * bulk.scale)
  const quiet = new Map<Deployment, Promise<void>>()
  // The topics stay, because freeing their space would burden the following turns.
  await inTurns(ways, bulk, 0, bulkRows.fresh, {
    move: (way, round) =>
      clients
        .consume(way, `fresh-${round}`, records)
        .finally(() => void quiet.set(way.deployment, sleep(readersGoneMs))),
    before: async ({ deployment, address }, round) => {
      await quiet.get(deployment)
      await createTopic(deployment, `fresh-${round}`, partitions)
      const beforeMs = usedCpuMs(deployment)
      const mainBeforeMs = eventLoopCpuMs(deployment)
      const idleSince = watchIdle()
      const { ms } = await clients.produce({ deployment, address }, `fresh-${round}`, records)
      const idleShare = idleSince()
      await Promise.all([sleep(settleMs), run('sync')])
      if (round === 0) return
      const megabytes = (records * valueBytes) / 1e6
      bulk.figures.note(bulkRows.written.idle, deployment.column, idleShare * 100)
      bulk.figures.note(bulkRows.written.rate, deployment.column, (megabytes / ms) * 1000)
      bulk.figures.note(bulkRows.written.cpu, deployment.column, (usedCpuMs(deployment) - beforeMs) / megabytes)
      const mainMs = eventLoopCpuMs(deployment) - mainBeforeMs
      if (mainMs > 0) bulk.figures.note(bulkRows.written.main, deployment.column, mainMs / megabytes)
    },
  })
}

/** Neither the log cache nor the page cache has the records. */
export const measureCold = (deployments: readonly Deployment[], bulk: Bulk) => measureOld('cold', deployments, bulk)
/** The same, while a producer sends 1,000 single records a second. */
export const measureBeside = (deployments: readonly Deployment[], bulk: Bulk) => measureOld('beside', deployments, bulk)
/** The log cache lacks the records, and two consumers have read them before. */
export const measureWarm = (deployments: readonly Deployment[], bulk: Bulk) => measureOld('warm', deployments, bulk)
/** Five consumers start together. The log cache lacks the records. */
export const measureGroups = (deployments: readonly Deployment[], bulk: Bulk) => measureOld('groups', deployments, bulk)

const waysTo = (deployments: readonly Deployment[], { settings = {} }: Bulk): Way[] =>
  deployments.map(deployment => ({ deployment, address: addressOf(deployment), settings }))

async function measureOld(
  kind: 'cold' | 'beside' | 'warm' | 'groups',
  deployments: readonly Deployment[],
  bulk: Bulk,
): Promise<void> {
  await using clients = await BulkClients.build()
  const ways = waysTo(deployments, bulk)
  const records = recordsIn(3 * turnMegabytes * bulk.scale)
  const isCold = kind === 'cold' || kind === 'beside'
  // The second topic pushes the first out of the log cache.
  const topics = { [kind]: records, [`after-${kind}`]: records / 2 }
  await using paced = kind === 'beside' ? await buildPaced() : null
  const oneGroup = async (way: Way, round: number) => {
    const reading = clients.consume(way, kind, records)
    if (paced === null) return reading
    const { nodes, column } = way.deployment
    const produce = (seconds: number) =>
      paced.produce({ rate: 1000, seconds }, nodes[0]?.port ?? 0, `after-${kind}`, 100)
    const { samples, result } = await produceBeside(produce, reading)
    if (round > 0)
      bulk.figures.note(`${bulkRows.beside.name}: median ms`, column, median(samples.map(one => one.tookMs)))
    return result
  }
  const fiveGroups = async (way: Way) => {
    const all = await Promise.all(Array.from({ length: 5 }, () => clients.consume(way, kind, records)))
    return { records: 5 * records, ms: Math.max(...all.map(({ ms }) => ms)) }
  }
  for (const way of ways) {
    for (const [topic, count] of Object.entries(topics)) {
      await createTopic(way.deployment, topic, partitions)
      await clients.produce(way, topic, count)
    }
  }
  await sleep(settleMs)
  await inTurns(ways, bulk, 0, bulkRows[kind], {
    move: (way, round) => (kind === 'groups' ? fiveGroups(way) : oneGroup(way, round)),
    before: async (way, round) => {
      if (isCold) for (const { dataDir } of way.deployment.nodes) forgetFiles(dataDir)
      else if (round === 0) await clients.consume(way, kind, records)
    },
  })
  for (const { deployment } of ways) for (const topic of Object.keys(topics)) await deleteTopic(deployment, topic)
}

/** The figures are for a MB of JSON, before its compression. */
export async function measureCodecs(deployments: readonly Deployment[], bulk: Bulk): Promise<void> {
  await using clients = await BulkClients.build()
  const records = recordsIn(turnMegabytes * bulk.scale)
  for (const codec of ['lz4', 'zstd'] as const) {
    const ways = waysTo(deployments, { ...bulk, settings: { 'compression.type': codec } })
    for (const { deployment } of ways) await createTopic(deployment, codec, partitions)
    await inTurns(ways, bulk, settleMs, bulkRows[codec], { move: way => clients.produce(way, codec, records, 'json') })
    for (const way of ways) {
      await clients.consume(way, codec, records * (bulk.rounds + 1))
      await deleteTopic(way.deployment, codec)
    }
  }
}

/** TLS 1.3. */
export async function measureTls(checkouts: readonly Checkout[], hasKafka: boolean, bulk: Bulk): Promise<void> {
  await using stack = new AsyncDisposableStack()
  const clients = stack.use(await BulkClients.build())
  const authority = await TestAuthority.make(stack.use(await tempDir()).path)
  const { certificate, key } = authority.issue('node')
  const flags = tlsFlags(await authority.files('node'))
  const settings = { 'security.protocol': 'ssl', 'ssl.ca.location': authority.caFile }
  const ways: Way[] = []
  for (const checkout of checkouts) {
    const deployment = stack.use(
      await deployTidelog({ ...checkout, flags, set: { ...checkout.set, ...bothListeners } }, 1),
    )
    ways.push({ deployment, address: `127.0.0.1:${deployment.tidelogs[0]?.portOf('SECURE')}`, settings })
  }
  if (hasKafka) {
    const securePort = await steadyPort()
    const configs = {
      'ssl.keystore.type': 'PEM',
      'ssl.keystore.certificate.chain': certificate.replaceAll('\n', ' '),
      'ssl.keystore.key': key.replaceAll('\n', ' '),
    }
    const deployment = stack.use(await deployKafka(1, { securePort, configs }))
    ways.push({ deployment, address: `127.0.0.1:${securePort}`, settings })
  }
  const records = recordsIn(turnMegabytes * bulk.scale)
  // Two turns fill the log cache, which is dearer than using its memory again.
  for (const way of ways) {
    for (const topic of ['old', 'new']) await createTopic(way.deployment, topic, partitions)
    await clients.produce(way, 'old', records)
  }
  await inTurns(ways, bulk, settleMs, bulkRows.writtenByTls, { move: way => clients.produce(way, 'old', records) })
  for (const way of ways) {
    await clients.consume(way, 'old', records * (bulk.rounds + 2))
    await clients.produce(way, 'new', records)
  }
  await sleep(settleMs)
  // From the log cache. One pass is too short for the kernel's count of CPU time.
  const twice = async (way: Way) => {
    const first = await clients.consume(way, 'new', records)
    const second = await clients.consume(way, 'new', records)
    return { records: 2 * records, ms: first.ms + second.ms }
  }
  await inTurns(ways, bulk, 0, bulkRows.readByTls, { move: twice })
}

const bothListeners = {
  listeners: 'CLEAR://127.0.0.1:0,SECURE://127.0.0.1:0',
  'listener.security.protocol.map': 'CLEAR:PLAINTEXT,SECURE:SSL',
}

/** The producer sends thousands. */
const recordsIn = (megabytes: number) => Math.ceil(megabytes / 2) * 2000

/** A first round warms up. */
function inTurns(
  ways: readonly Way[],
  { rounds, figures, isProfiled = false }: Bulk,
  settleMs: number,
  rows: ReturnType<typeof rowsOf>,
  {
    move,
    before,
  }: { move(way: Way, round: number): Promise<Moved>; before?(way: Way, round: number): Promise<unknown> },
): Promise<void> {
  return takeTurns(ways, { rounds: rounds + 1, settleMs }, async (way, round) => {
    await before?.(way, round)
    const { deployment } = way
    const pids = deployment.nodes.map(({ pid }) => pid)
    const readBytes = () => pids.reduce((sum, pid) => sum + diskReadBytes(pid), 0)
    const stopProfile = isProfiled && way === ways[0] && round === rounds ? await startProfile(pids) : null
    const stopCounts = await startCounts(deployment)
    const beforeMs = usedCpuMs(deployment)
    const beforeBytes = readBytes()
    const idleSince = watchIdle()
    const mainBeforeMs = eventLoopCpuMs(deployment)
    const clientsBeforeMs = endedChildrenCpuMs()
    const { records, ms } = await move(way, round)
    const idleShare = idleSince()
    const cpuMs = usedCpuMs(deployment) - beforeMs
    const mainMs = eventLoopCpuMs(deployment) - mainBeforeMs
    const clientsMs = endedChildrenCpuMs() - clientsBeforeMs
    const counts = (await stopCounts()).set('MB from the disk', (readBytes() - beforeBytes) / 1e6)
    if (stopProfile !== null) await printProfile(await stopProfile())
    const megabytes = (records * valueBytes) / 1e6
    const into = round === 0 ? new Figures() : figures
    into.note(rows.idle, deployment.column, idleShare * 100)
    into.note(rows.rate, deployment.column, (megabytes / ms) * 1000)
    if (mainMs > 0) into.note(rows.main, deployment.column, mainMs / megabytes)
    for (const [name, count] of counts)
      into.note(`${rows.name}: ${name} per GB`, deployment.column, (count / megabytes) * 1000)
    return lateMs => {
      into.note(rows.cpu, deployment.column, (cpuMs + lateMs) / megabytes)
      into.note(rows.both, deployment.column, (cpuMs + lateMs + clientsMs) / megabytes)
    }
  })
}

const run = promisify(execFile)

class BulkClients implements AsyncDisposable {
  readonly #producer: Client
  readonly #consumer: Client

  private constructor(producer: Client, consumer: Client) {
    this.#producer = producer
    this.#consumer = consumer
  }

  static async build(): Promise<BulkClients> {
    const producer = await buildClient('producer')
    const consumer = await buildClient('consumer')
    if (producer === null || consumer === null) throw new Error('the librdkafka clients cannot be compiled')
    return new BulkClients(producer, consumer)
  }

  async produce(way: Way, topic: string, records: number, ...values: 'json'[]): Promise<Moved> {
    const moved = await this.#run(this.#producer, way, [
      topic,
      partitions,
      valueBytes,
      clientSecondsMax,
      records,
      ...values,
    ])
    if (moved.records !== records)
      throw new Error(`${way.deployment.column} took ${moved.records} of ${records} records`)
    return moved
  }

  async consume(way: Way, topic: string, records: number): Promise<Moved> {
    const moved = await this.#run(this.#consumer, way, [topic, partitions, records])
    expectAllConsumed(moved.records, records)
    return moved
  }

  async #run({ path }: Client, { address, settings = {} }: Way, args: readonly (string | number)[]): Promise<Moved> {
    const lines = Object.entries(settings).map(([name, value]) => `${name}=${value}`)
    const options = { env: { ...process.env, CLIENT_SETTINGS: lines.join('\n') }, timeout: clientSecondsMax * 2000 }
    return JSON.parse((await run(path, [address, ...args.map(String)], options)).stdout)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#producer[Symbol.asyncDispose]()
    await this.#consumer[Symbol.asyncDispose]()
  }
}
