/**
 * The broker that a run is against: a fresh tidelog, Apache Kafka started from its artifacts, or one that runs already.
 */
import { rmSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { version } from '../../src/cli/terminal/version.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { Machines } from '../../test/support/machines.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { steadyPort, Tidelog } from '../../test/support/tidelog.ts'
import { type LoginListener, loginListener } from '../apache-kafka/login-listener.ts'
import { startApacheKafka } from '../apache-kafka/start.ts'
import { startBalancer } from './balancer.ts'

export interface Broker extends AsyncDisposable {
  readonly kind: 'tidelog' | 'apache-kafka' | 'running'
  readonly isCluster?: true
  /** Only where `port` is a load balancer: a listener that tells the nodes apart. The harness chooses there which node it kills. */
  readonly directPort?: number
  /** Only Apache Kafka has it: a second listener, with TLS and logins. */
  readonly loginListener?: LoginListener
  /** For people, `Apache Kafka 4.1.1`. */
  readonly title: string
  readonly host: string
  readonly port: number
  /** Where its files are; null where that is not known. */
  readonly dataDir: string | null
  /**
   * SIGKILL, and a new start on the same files and port; null where that is not ours to do. In a cluster, `port` selects the node;
   * that of a load balancer selects one node after the other.
   */
  readonly restart: ((port?: number) => Promise<void>) | null
  /** What is wrong with it since it was last asked: silence, or errors in its log. Null where nothing is. */
  readonly complaint: () => Promise<string | null>
}

/** Scenarios wait for compaction, and for the sessions of killed members to end. */
const set = {
  'log.cleaner.backoff.ms': '200',
  'group.consumer.min.session.timeout.ms': '6000',
  'group.consumer.min.heartbeat.interval.ms': '500',
  'group.share.min.session.timeout.ms': '6000',
  'group.share.min.heartbeat.interval.ms': '500',
  'group.share.min.record.lock.duration.ms': '1000',
  'group.streams.min.session.timeout.ms': '6000',
  'group.streams.min.heartbeat.interval.ms': '500',
}

export async function startTidelog(): Promise<Broker> {
  const dir = await tempDir()
  // Steady, because clients look for a restarted broker where it was.
  const options = { dataDir: join(dir.path, 'data'), port: await steadyPort(), set }
  let tidelog = await Tidelog.start(options)
  process.once('exit', () => rmSync(dir.path, { recursive: true, force: true }))
  let told = 0
  // A scenario may have failed in the middle of one.
  let restarting = Promise.resolve()
  const restart = async () => {
    await tidelog.kill()
    tidelog = await Tidelog.start(options)
    told = 0
  }
  return {
    kind: 'tidelog',
    title: `tidelog ${version()}`,
    host: '127.0.0.1',
    port: options.port,
    dataDir: options.dataDir,
    restart: () => {
      restarting = restarting.catch(() => undefined).then(restart)
      return restarting
    },
    complaint: async () => {
      await restarting.catch(() => undefined)
      const silence = await silenceOf('127.0.0.1', options.port)
      if (silence !== null) return `${silence}: ${tidelog.stderr.slice(-1_000)}`
      const trouble = [...tidelog.logged('fatal'), ...tidelog.logged('error')].slice(told)
      told += trouble.length
      return trouble.length === 0 ? null : `the broker logged: ${trouble.join('\n').slice(-1_000)}`
    },
    [Symbol.asyncDispose]: async () => {
      await tidelog.kill()
      await dir[Symbol.asyncDispose]()
    },
  }
}

/** Scenarios wait for one acknowledgement after the other. */
const statelessSet = { ...set, 'tidelog.store.ack.ms': 10 }

/**
 * Three nodes, of which clients are told one. A restart ends that one or a chosen one, while the others go on. A stateless node loses its data directory
 * at a restart, and at every second one all three do. With one address, clients know only a load balancer.
 */
export async function startTidelogCluster({ isStateless = false, hasOneAddress = false } = {}): Promise<Broker> {
  const dir = await tempDir()
  const own = isStateless ? { set: statelessSet, flags: ['--stateless', '--store', join(dir.path, 'store')] } : { set }
  const cluster = await Machines.layOut({ dir: dir.path, canBeCut: false, ...own })
  const first = cluster.node(1)
  const port = hasOneAddress ? await steadyPort() : first.port
  const balancer = hasOneAddress ? await addSharedListener(cluster, port) : null
  await cluster.startAll()
  let told = 0
  let restarting = Promise.resolve()
  let restarts = 0
  const restart = async (at: number) => {
    restarts++
    const chosen = hasOneAddress && at === port ? cluster.node((restarts % 3) + 1).port : at
    const nodes = isStateless && restarts % 2 === 0 ? cluster.nodes : cluster.nodes.filter(node => node.port === chosen)
    if (nodes.length === 0) throw new Error(`no node listens on port ${at}`)
    await Promise.all(nodes.map(node => node.kill()))
    if (isStateless) for (const { options } of nodes) await rm(options.dataDir, { recursive: true })
    await Promise.all(nodes.map(node => node.start()))
    told = 0
  }
  return {
    kind: 'tidelog',
    isCluster: true,
    ...(hasOneAddress ? { directPort: first.port } : {}),
    title: `tidelog ${version()}, three ${isStateless ? 'stateless ' : ''}nodes${hasOneAddress ? ' behind one address' : ''}`,
    host: '127.0.0.1',
    port,
    dataDir: null,
    restart: (at = port) => {
      restarting = restarting.catch(() => undefined).then(() => restart(at))
      return restarting
    },
    complaint: async () => {
      await restarting.catch(() => undefined)
      for (const node of cluster.nodes) {
        const silence = await silenceOf('127.0.0.1', node.port)
        if (silence !== null) return `${silence}: ${node.process.stderr.slice(-1_000)}`
      }
      const trouble = cluster.nodes.flatMap(({ process: node }) => [...node.logged('fatal'), ...node.logged('error')])
      const news = trouble.slice(told)
      told = trouble.length
      return news.length === 0 ? null : `the nodes logged: ${news.join('\n').slice(-1_000)}`
    },
    [Symbol.asyncDispose]: async () => {
      await balancer?.[Symbol.asyncDispose]()
      await cluster[Symbol.asyncDispose]()
      await dir[Symbol.asyncDispose]()
    },
  }
}

/** Gives each node a second listener, which all advertise at the port of a new load balancer. */
async function addSharedListener({ nodes }: Machines, port: number): Promise<AsyncDisposable> {
  const nodePorts: number[] = []
  for (const node of nodes) {
    nodePorts.push(await steadyPort())
    const withSharedAt = (at?: number) => `DIRECT://127.0.0.1:${node.port},SHARED://127.0.0.1:${at}`
    const listeners = {
      listeners: withSharedAt(nodePorts.at(-1)),
      'advertised.listeners': withSharedAt(port),
      'listener.security.protocol.map': 'DIRECT:PLAINTEXT,SHARED:PLAINTEXT',
    }
    node.options = { ...node.options, set: { ...node.options.set, ...listeners } }
  }
  return await startBalancer(port, nodePorts)
}

export async function startKafka(release: '3.6' | '4.4' = '4.4'): Promise<Broker> {
  const dir = await tempDir()
  const listener = await loginListener(dir.path)
  const kafka = await startApacheKafka({
    configs: { ...set, ...listener.configs },
    securePort: listener.port,
    ...(release === '3.6' && { release }),
  })
  let restarting = Promise.resolve()
  return {
    kind: 'apache-kafka',
    title: `Apache Kafka ${kafka.version}`,
    host: kafka.host,
    port: kafka.port,
    loginListener: listener,
    dataDir: kafka.dataDir,
    restart: () => {
      restarting = restarting.catch(() => undefined).then(() => kafka.restart())
      return restarting
    },
    complaint: async () => {
      await restarting.catch(() => undefined)
      return silenceOf(kafka.host, kafka.port)
    },
    [Symbol.asyncDispose]: async () => {
      await kafka.stop()
      await dir[Symbol.asyncDispose]()
    },
  }
}

export function runningBroker(address: string): Broker {
  const colon = address.lastIndexOf(':')
  const host = address.slice(0, colon)
  const port = Number(address.slice(colon + 1))
  if (colon < 1 || !Number.isInteger(port) || port < 1 || port > 65_535) {
    throw new Error(`${address} is no HOST:PORT`)
  }
  return {
    kind: 'running',
    title: address,
    host,
    port,
    dataDir: null,
    restart: null,
    complaint: () => silenceOf(host, port),
    [Symbol.asyncDispose]: async () => undefined,
  }
}

export const bootstrapOf = ({ host, port }: Broker) => `${host}:${port}`

/** Null where a connection can be made. */
async function silenceOf(host: string, port: number): Promise<string | null> {
  try {
    await using _client = await KafkaClient.connect(port, host)
    return null
  } catch (error) {
    return `the broker does not take connections (${error instanceof Error ? error.message : String(error)})`
  }
}
