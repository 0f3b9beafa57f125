/** `tidelog cluster start`: several nodes on this machine, each a process of its own, as they would be on machines of their own. */
import { randomInt } from 'node:crypto'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { TcpBalancer } from '../../platform/sockets/tcp-balancer.ts'
import { makeDataDir } from '../../server/data-dir/data-dir.ts'
import { checkJournalStore } from '../../server/data-dir/journal-store.ts'
import type { LogLevel } from '../../server/settings/types.ts'
import { CliError } from '../terminal/failure.ts'
import { note, paint, write } from '../terminal/output.ts'
import { onStopSignals } from '../terminal/stop-signal.ts'
import { openControlPort } from './control-port.ts'
import { addressOf, directoryProblem, folderOf, type LayoutOptions, layOut, nodeTable } from './layout.ts'
import { Members } from './members.ts'
import { checkPorts } from './ports.ts'
import { type AddProcess, ownProgram, type ProcessesOptions, runProcesses } from './processes.ts'
import { deleteRoster, foundingRoster, highestIdOf, loadRoster, membersOf, type Roster } from './roster.ts'

export interface ClusterStartFlags extends Omit<LayoutOptions, 'textPort' | 'httpPort' | 'peerPort'> {
  readonly textPort?: number | 'off'
  readonly httpPort?: number | 'off'
  readonly peerPort?: number
  /** True for the default port. */
  readonly oneAddress?: number | true
  readonly restart: boolean
  readonly store?: string
  readonly stateless?: boolean
  readonly journalStore?: string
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
  if (flags.journalStore !== undefined && (flags.store ?? process.env['TIDELOG_STORE']) === undefined) {
    throw new CliError(exitCodes.config, '--journal-store is uploaded to an object store: add --store URL')
  }
  checkJournalStore({ dataDir, journalStore: flags.journalStore, store: null })
  const changed = await changedRoster(flags)
  const roster = changed ?? foundingRoster(flags.nodes)
  const ports = { textPort: flags.textPort ?? null, httpPort: flags.httpPort ?? null, peerPort: flags.peerPort ?? null }
  // Before the nodes' ports are checked, so that none of them is the same.
  await using balancer = await openBalancer(flags)
  const oneAddress = addressOf(balancer?.port ?? null)
  const layout = await findRoom({ ...flags, ...ports }, roster)
  await takeFolders(dataDir, roster, changed === null, flags.stateless === true)
  const more = [
    ...(flags.set ?? []).flatMap(([name, value]) => ['--set', `${name}=${value}`]),
    ...(flags.store === undefined ? [] : ['--store', flags.store]),
    ...(flags.journalStore === undefined ? [] : ['--journal-store', flags.journalStore]),
    ...(flags.stateless === true ? ['--stateless'] : []),
    '--log-level',
    flags.logLevel,
  ]
  const racks = flags.rack?.flat() ?? []
  const members = new Members({ layout, program, flags: more, racks, oneAddress }, roster)
  if (balancer !== null)
    balancer.targets = () => members.balanced.map(({ kafka }) => ({ host: 'localhost', port: kafka }))
  let addProcess: AddProcess = () => null
  using control = await openControlPort(dataDir, wishes => members.add(wishes, addProcess))
  const showLine = await lineWriter()
  const options: ProcessesOptions = {
    commands: new Map(members.nodes.map(node => [node.nodeId, members.commandOf(node)])),
    restarts: flags.restart,
    environmentOf,
    say: note,
    onLine(node, line) {
      members.onLine(node, line)
      showLine(node, line)
    },
    onReady: node => members.onReady(node),
    onEnded: (node, code) => members.onEnded(node, code),
    onStarted(pids, add) {
      addProcess = add
      print(nodeTable(members.nodes, pids))
    },
    onWhole(again) {
      if (again) return note('all nodes are ready again')
      control.publish()
      const seconds = ((performance.now() - startedMs) / 1000).toFixed(1)
      const kafka = members.nodes.map(node => `localhost:${node.kafka}`).join(',')
      const shared = oneAddress === null ? '' : ` one-address=${oneAddress}`
      print(`tidelog cluster ready kafka=${kafka}${shared} data=${dataDir}\n`)
      note(`all nodes are ready after ${seconds} s; Ctrl-C stops the cluster`)
    },
  }
  return await runProcesses(options, ask => onStopSignals(ask))
}

/** These cannot be the same for all nodes. */
const ofOneNode = ['TIDELOG_ADVERTISE', 'TIDELOG_PEER_HOST', 'TIDELOG_PEER_PORT', 'TIDELOG_PEER_ADVERTISE']
const environmentOf = () =>
  Object.fromEntries(Object.entries(process.env).filter(([name]) => !ofOneNode.includes(name)))

/** Whoever waited for it may be gone; that ends nothing. */
function print(text: string): void {
  write(text).catch(() => undefined)
}

// Ports and folders.

const attemptsMax = 50

/** The system gives these to nobody: not while the nodes are on their way, nor while one is started again. */
const portsOfNobody = [10_000, 19_000] as const

async function openBalancer({ oneAddress, basePort }: ClusterStartFlags): Promise<TcpBalancer | null> {
  if (oneAddress === undefined) return null
  const port = oneAddress !== true ? oneAddress : basePort === 0 ? 0 : basePort + 400
  if (port > 65_535) throw new CliError(exitCodes.usage, `there is no port ${port}; give --one-address a port`)
  return TcpBalancer.open({ host: 'localhost', port, portOption: 'one-address' })
}

/** Base port 0 looks for free ports. */
async function findRoom(options: LayoutOptions, roster: Roster): Promise<LayoutOptions> {
  const members = membersOf(roster)
  const check = async (layout: LayoutOptions) => {
    const places = layOut({ ...layout, nodes: highestIdOf(roster) })
    await checkPorts(places.filter(({ nodeId }) => members.includes(nodeId)))
    return layout
  }
  if (options.basePort !== 0) return check(options)
  for (let attempt = 1; ; attempt++) {
    try {
      // It may come to ports that another option names.
      return await check({ ...options, basePort: randomInt(...portsOfNobody) })
    } catch (error) {
      if (attempt === attemptsMax) throw error
    }
  }
}

/** Null unless nodes were added or removed. Whoever has deleted the data of all nodes begins anew, unless they are stateless. */
async function changedRoster({ dataDir, nodes, stateless }: ClusterStartFlags): Promise<Roster | null> {
  const roster = loadRoster(dataDir)
  if (roster === null || (stateless !== true && (await usedFolders(dataDir)).length === 0)) return null
  if (nodes === roster.founders || nodes === membersOf(roster).length) return roster
  const has = `has a cluster of nodes ${membersOf(roster).join(', ')}`
  throw new CliError(
    exitCodes.config,
    `${dataDir} ${has}; start it with -n ${roster.founders}, or choose another --data-dir`,
  )
}

/** Made before any node is started: without a roster, their number says how many nodes the cluster has. */
async function takeFolders(dataDir: string, roster: Roster, isUnchanged: boolean, isStateless: boolean): Promise<void> {
  await makeDataDir(dataDir)
  if (isUnchanged) {
    // The directory of a stateless node may have been deleted.
    const used = isStateless ? [] : await usedFolders(dataDir)
    const problem = directoryProblem(dataDir, await readdir(dataDir), used, roster.founders)
    if (problem !== null) throw new CliError(exitCodes.config, problem)
    deleteRoster(dataDir)
  }
  for (const nodeId of membersOf(roster)) await makeDataDir(join(dataDir, folderOf(nodeId)))
}

async function usedFolders(dataDir: string): Promise<string[]> {
  const used: string[] = []
  for (const name of (await readdir(dataDir)).filter(each => /^node-\d+$/.test(each))) {
    if ((await readdir(join(dataDir, name))).length > 0) used.push(name)
  }
  return used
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
