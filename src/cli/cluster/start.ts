/** `tidelog cluster start`: several nodes on this machine, each a process of its own, as they would be on machines of their own. */
import { randomInt } from 'node:crypto'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { makeDataDir } from '../../server/data-dir/data-dir.ts'
import type { LogLevel } from '../../server/settings/settings.ts'
import { CliError } from '../terminal/failure.ts'
import { note, paint, tableOf, write } from '../terminal/output.ts'
import { onStopSignals } from '../terminal/stop-signal.ts'
import {
  type Door,
  directoryProblem,
  folderOf,
  type LayoutOptions,
  type LocalNode,
  layOut,
  portOptions,
  startWords,
} from './layout.ts'
import { tryPort } from './ports.ts'
import { ownProgram, runProcesses } from './processes.ts'

export interface ClusterStartFlags extends Omit<LayoutOptions, 'textPort' | 'httpPort' | 'peerPort'> {
  readonly textPort?: number | 'off'
  readonly httpPort?: number | 'off'
  readonly peerPort?: number
  readonly restart: boolean
  readonly store?: string
  readonly stateless?: boolean
  readonly set?: readonly (readonly [string, string])[]
  readonly rack?: readonly (readonly string[])[]
  readonly logLevel: LogLevel
}

/** Returns the exit code when all nodes have ended. `program` is what a node runs, for tests. */
export async function startCluster(flags: ClusterStartFlags, program = ownProgram()): Promise<number> {
  const startedMs = performance.now()
  const { dataDir } = flags
  if (flags.stateless === true && (flags.store ?? process.env['TIDELOG_STORE']) === undefined) {
    throw new CliError(exitCodes.config, '--stateless keeps everything in an object store: add --store URL')
  }
  const nodes = await findRoom({
    ...flags,
    textPort: flags.textPort ?? null,
    httpPort: flags.httpPort ?? null,
    peerPort: flags.peerPort ?? null,
  })
  await takeFolders(dataDir, nodes, flags.stateless === true)
  const more = [
    ...(flags.set ?? []).flatMap(([name, value]) => ['--set', `${name}=${value}`]),
    ...(flags.store === undefined ? [] : ['--store', flags.store]),
    ...(flags.stateless === true ? ['--stateless'] : []),
    '--log-level',
    flags.logLevel,
  ]
  const racks = flags.rack?.flat() ?? []
  const rackOf = ({ nodeId }: LocalNode) => (racks.length === 0 ? [] : [`--rack=${racks[(nodeId - 1) % racks.length]}`])
  const commands = new Map(
    nodes.map(node => [
      node.nodeId,
      [...program, ...startWords(node, nodes, [...more, ...rackOf(node)])] as [string, ...string[]],
    ]),
  )
  const showLine = await lineWriter()
  const kafka = nodes.map(node => `localhost:${node.kafka}`).join(',')
  const onStarted = (pids: ReadonlyMap<number, number>) => print(tableText(nodes, pids))
  const onWhole = (again: boolean) => {
    if (again) return note('all nodes are ready again')
    const seconds = ((performance.now() - startedMs) / 1000).toFixed(1)
    print(`tidelog cluster ready kafka=${kafka} data=${dataDir}\n`)
    note(`all nodes are ready after ${seconds} s; Ctrl-C stops the cluster`)
  }
  const options = { commands, restarts: flags.restart, environmentOf, onLine: showLine, say: note, onStarted, onWhole }
  return await runProcesses(options, ask => onStopSignals(ask))
}

/** One address cannot be that of several nodes. */
const ofOneNode = ['TIDELOG_ADVERTISE', 'TIDELOG_PEER_HOST', 'TIDELOG_PEER_PORT']
const environmentOf = () =>
  Object.fromEntries(Object.entries(process.env).filter(([name]) => !ofOneNode.includes(name)))

/** Whoever waited for it may be gone; that ends nothing. */
function print(text: string): void {
  write(text).catch(() => undefined)
}

function tableText(nodes: readonly LocalNode[], pids: ReadonlyMap<number, number>): string {
  const at = (port: number | null) => (port === null ? null : `localhost:${port}`)
  return tableOf<LocalNode>(
    [
      { title: 'node', of: ({ nodeId }) => nodeId, right: true },
      { title: 'kafka', of: ({ kafka }) => at(kafka) },
      { title: 'text', of: ({ text }) => at(text) },
      { title: 'http', of: ({ http }) => at(http) },
      { title: 'peers', of: ({ peer }) => at(peer) },
      { title: 'process', of: ({ nodeId }) => pids.get(nodeId) ?? null, right: true },
      { title: 'data', of: ({ dataDir }) => dataDir },
    ],
    nodes,
  )
}

// Ports and folders.

const attemptsMax = 50

/** The system gives these to nobody: not while the nodes are on their way, nor while one is started again. */
const portsOfNobody = [10_000, 19_000] as const

/** Every port must be free, which is said by the option that it comes from. Base port 0 looks for free ones. */
async function findRoom(options: LayoutOptions): Promise<readonly LocalNode[]> {
  if (options.basePort !== 0) {
    const nodes = layOut(options)
    await checkPorts(nodes)
    return nodes
  }
  for (let attempt = 1; ; attempt++) {
    try {
      // It may come to ports that another option names.
      const nodes = layOut({ ...options, basePort: randomInt(...portsOfNobody) })
      await checkPorts(nodes)
      return nodes
    } catch (error) {
      if (attempt === attemptsMax) throw error
    }
  }
}

async function checkPorts(nodes: readonly LocalNode[]): Promise<void> {
  for (const node of nodes) {
    for (const [door, portOption] of Object.entries(portOptions)) {
      const port = node[door as Door]
      if (port !== null) await tryPort({ host: 'localhost', port, portOption })
    }
  }
}

/** Made before any node is started: how many there are says how many nodes the cluster has. */
async function takeFolders(dataDir: string, nodes: readonly LocalNode[], isStateless: boolean): Promise<void> {
  await makeDataDir(dataDir)
  const names = await readdir(dataDir)
  const used: string[] = []
  for (const name of names.filter(each => /^node-\d+$/.test(each))) {
    if ((await readdir(join(dataDir, name))).length > 0) used.push(name)
  }
  // The directory of a stateless node may have been deleted.
  const problem = directoryProblem(dataDir, names, isStateless ? [] : used, nodes.length)
  if (problem !== null) throw new CliError(exitCodes.config, problem)
  for (const { nodeId } of nodes) await makeDataDir(join(dataDir, folderOf(nodeId)))
}

// What the nodes say.

/** On a terminal as each node would show it there. */
async function lineWriter(): Promise<(node: number, line: string) => void> {
  const forPeople = process.stderr.isTTY ? await prettyLine() : (line: string) => line
  process.stderr.on('error', () => undefined)
  return (node, line) => process.stderr.write(`${paint('dim', `${node} |`)} ${forPeople(line).trimEnd()}\n`)
}

async function prettyLine(): Promise<(line: string) => string> {
  const { prettyOptions } = await import('../../server/logging/log.ts')
  const { prettyFactory } = await import('pino-pretty')
  const pretty = prettyFactory({ ...prettyOptions, colorize: true })
  return line => (line.startsWith('{') ? pretty(line) : line)
}
