/**
 * Starts Apache Kafka: one node, from the artifacts that its project publishes, with its data in a temporary folder.
 *
 * As a program (`node conformance/apache-kafka/start.ts`) it prints the address and runs until standard input ends.
 * As a module: `startApacheKafka()`, and the caller stops it.
 *
 * Configs are Kafka's defaults, except for what one node and a test make necessary: internal topics with one replica, no wait
 * before the first rebalance of a group, and little memory and few threads. Where its speed is measured it gets `asReleased`.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { steadyPort } from '../../test/support/tidelog.ts'
import { classPath, QUICK_START } from '../java/maven.ts'

const HOST = '127.0.0.1'
const START_MS = 60_000
/** What an orderly stop may take; afterwards the process is killed. */
const STOP_MS = 20_000
const COMPLAINT_CHARACTERS_MAX = 4000

export interface ApacheKafka {
  readonly host: string
  readonly port: number
  readonly version: string
  /** Where the segments lie. */
  readonly dataDir: string
  readonly cluster: KafkaCluster
  /** Of the process that runs now. */
  readonly pid: number
  /** Ends the node and removes its data. */
  stop(): Promise<void>
  /** Stops the node in order and starts it again: same address, same data. */
  restart(): Promise<void>
  /** Stops the node gracefully and keeps its data. After `waitMs` the process is killed. */
  shutDown(waitMs: number): Promise<void>
  /** Kills the node and keeps its data. */
  kill(): Promise<void>
  /** Restarts the node after `shutDown` or `kill`. */
  startAgain(waitMs: number): Promise<void>
}

/** What further brokers join. */
export interface KafkaCluster {
  readonly id: string
  readonly controllerPort: number
}

/** What a node runs with. */
export interface Outfit {
  /** Added to the configs below. */
  readonly configs: Readonly<Record<string, string>>
  /** Flags of the Java machine. */
  readonly java: readonly string[]
  /** Instead of the newest. */
  readonly release?: '3.6'
  /** The port of a second listener, `SECURE`, with TLS. The configs must name its certificate. */
  readonly securePort?: number
}

const smallAndQuick = [...QUICK_START, '-Xms128m', '-Xmx320m']

/** As Kafka's own scripts and its `server.properties` start it. */
export const asReleased: Outfit = {
  configs: {
    'log.cleaner.dedupe.buffer.size': String(128 * 1024 * 1024),
    'num.network.threads': '3',
    'num.io.threads': '8',
    'socket.send.buffer.bytes': '102400',
    'socket.receive.buffer.bytes': '102400',
  },
  java: [
    ...['-server', '-Xms1g', '-Xmx1g', '-XX:+UseG1GC', '-XX:MaxGCPauseMillis=20', '-XX:MaxInlineLevel=15'],
    ...['-XX:InitiatingHeapOccupancyPercent=35', '-XX:+ExplicitGCInvokesConcurrent'],
  ],
}

/** Starts a node and resolves when it answers. With `joins` it is another broker of a cluster that is there. */
export async function startApacheKafka(
  { configs = {}, java = smallAndQuick, release, securePort }: Partial<Outfit> = {},
  joins: { readonly cluster: KafkaCluster; readonly nodeId: number } | null = null,
): Promise<ApacheKafka> {
  const folder = import.meta.dirname
  const pom = join(folder, release ?? '', 'pom.xml')
  const classes = await classPath(pom, folder, join(folder, '..', '.cache', 'apache-kafka'))
  const home = await mkdtemp(join(tmpdir(), 'apache-kafka-'))
  // Kafka must know its ports before it starts, and keeps them while it is down.
  const port = await steadyPort()
  const cluster = joins?.cluster ?? { id: newClusterId(), controllerPort: await steadyPort() }
  const dataDir = join(home, 'data')
  const propertiesFile = join(home, 'server.properties')
  const own = joins === null ? {} : brokerConfigs(port, joins.nodeId)
  if (release !== undefined) own['controller.quorum.voters'] = `1@${HOST}:${cluster.controllerPort}`
  await writeFile(
    propertiesFile,
    properties({ ...serverConfigs(port, cluster.controllerPort, dataDir, securePort), ...own, ...configs }),
  )

  let node = await Node.start(java, classes, propertiesFile, cluster.id).catch(async error => {
    await rm(home, { recursive: true, force: true })
    throw error
  })
  return {
    host: HOST,
    port,
    version: node.version,
    dataDir,
    cluster,
    get pid() {
      return node.pid
    },
    async stop() {
      await node.stop()
      await rm(home, { recursive: true, force: true })
    },
    async restart() {
      await node.stop()
      node = await Node.start(java, classes, propertiesFile, cluster.id)
    },
    shutDown: waitMs => node.stop(waitMs),
    kill: () => node.kill(),
    async startAgain(waitMs) {
      node = await Node.start(java, classes, propertiesFile, cluster.id, waitMs)
    },
  }
}

/** One run of the process. */
class Node {
  readonly version: string
  readonly #process: ChildProcess

  private constructor(process: ChildProcess, version: string) {
    this.#process = process
    this.version = version
  }

  get pid(): number {
    return this.#process.pid as number
  }

  static async start(
    java: readonly string[],
    classes: string,
    propertiesFile: string,
    clusterId: string,
    waitMs = START_MS,
  ): Promise<Node> {
    const flags = [
      ...java,
      '-Dorg.slf4j.simpleLogger.defaultLogLevel=error',
      // Codecs unpack their native parts there, and a process that is killed leaves them.
      `-Djava.io.tmpdir=${dirname(propertiesFile)}`,
    ]
    const child = spawn('java', [...flags, '-cp', classes, 'ApacheKafka', propertiesFile, clusterId], { stdio: 'pipe' })
    let complaint = ''
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      complaint = (complaint + text).slice(-COMPLAINT_CHARACTERS_MAX)
    })
    // A write to a process that is gone: its exit says more.
    child.stdin.on('error', () => {})
    const timer = setTimeout(() => child.kill('SIGKILL'), waitMs)
    try {
      for await (const line of createInterface({ input: child.stdout })) {
        const ready = /^ready (\S+)$/.exec(line)
        if (ready !== null) return new Node(child, ready[1]!)
      }
    } finally {
      clearTimeout(timer)
    }
    throw new Error(`Apache Kafka did not start:\n${complaint}`)
  }

  kill(): Promise<void> {
    this.#process.kill('SIGKILL')
    return this.stop()
  }

  async stop(waitMs = STOP_MS): Promise<void> {
    const child = this.#process
    if (child.exitCode !== null || child.signalCode !== null) return
    const exited = once(child, 'exit')
    // A word before the end says that somebody is left who looks after the files.
    child.stdin!.end('stop\n')
    const timer = setTimeout(() => child.kill('SIGKILL'), waitMs)
    await exited
    clearTimeout(timer)
  }
}

function serverConfigs(
  port: number,
  controllerPort: number,
  dataDir: string,
  securePort?: number,
): Record<string, string> {
  const secure = securePort === undefined ? '' : `,SECURE://${HOST}:${securePort}`
  return {
    'process.roles': 'broker,controller',
    'node.id': '1',
    listeners: `PLAINTEXT://${HOST}:${port}${secure},CONTROLLER://${HOST}:${controllerPort}`,
    'advertised.listeners': `PLAINTEXT://${HOST}:${port}${secure}`,
    'controller.listener.names': 'CONTROLLER',
    'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SSL',
    'controller.quorum.bootstrap.servers': `${HOST}:${controllerPort}`,
    'log.dirs': dataDir,
    'group.initial.rebalance.delay.ms': '0',
    'offsets.topic.replication.factor': '1',
    'transaction.state.log.replication.factor': '1',
    'transaction.state.log.min.isr': '1',
    'share.coordinator.state.topic.replication.factor': '1',
    'share.coordinator.state.topic.min.isr': '1',
    // It would take 128 MiB of a small heap.
    'log.cleaner.dedupe.buffer.size': String(8 * 1024 * 1024),
    'num.network.threads': '2',
    'num.io.threads': '4',
  }
}

/** Of a node that only is a broker. */
const brokerConfigs = (port: number, nodeId: number): Record<string, string> => ({
  'process.roles': 'broker',
  'node.id': String(nodeId),
  listeners: `PLAINTEXT://${HOST}:${port}`,
})

/** As Kafka draws them: none begins with a dash, which its tools take for an option. */
function newClusterId(): string {
  const id = randomBytes(16).toString('base64url')
  return id.startsWith('-') ? newClusterId() : id
}

const properties = (configs: Readonly<Record<string, string>>): string =>
  Object.entries(configs)
    .map(([name, value]) => `${name}=${value.replaceAll('\\', '\\\\')}\n`)
    .join('')

if (import.meta.main) {
  const kafka = await startApacheKafka()
  process.stdout.write(`${kafka.host}:${kafka.port}\n`)
  process.stderr.write(`Apache Kafka ${kafka.version}, data in ${kafka.dataDir}; runs until standard input ends\n`)
  const ended = new Promise<void>(resolve => {
    process.stdin
      .once('end', resolve)
      .once('error', () => resolve())
      .resume()
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => resolve())
  })
  await ended
  await kafka.stop()
  process.exit(0)
}
