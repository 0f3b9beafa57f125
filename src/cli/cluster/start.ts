/**
 * `tidelog cluster start`: runs several nodes on this machine, each in its own process, as they would run on separate
 * machines.
 */

import { randomInt } from 'node:crypto'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { printable } from '../../base/printable.ts'
import { TcpBalancer } from '../../platform/sockets/tcp-balancer.ts'
import { makeDataDir } from '../../server/data-dir/data-dir.ts'
import { checkJournalStore } from '../../server/data-dir/journal-store.ts'
import type { LogLevel } from '../../server/settings/types.ts'
import { CliError } from '../terminal/failure.ts'
import { note, paint, write } from '../terminal/output.ts'
import { onStopSignals } from '../terminal/stop-signal.ts'
import { openControlPort } from './control-port.ts'
import { addressOf, directoryProblem, folderOf, type LayoutOptions, layOut, nodeTable } from './layout.ts'
import { LocalClusterMembers } from './members.ts'
import { checkPorts } from './ports.ts'
import { type AddProcess, ownProgram, type ProcessesOptions, runProcesses } from './processes.ts'
import { deleteRoster, foundingRoster, highestIdOf, loadRoster, membersOf, type Roster } from './roster.ts'
import { secretFlags } from './secret.ts'

export interface ClusterStartFlags extends Omit<LayoutOptions, 'textPort' | 'httpPort' | 'peerPort'> {
  readonly textPort?: number | 'off'
  readonly httpPort?: number | 'off'
  readonly peerPort?: number
  /** The port of the shared address, or true for the default port. */
  readonly oneAddress?: number | true
  readonly restart: boolean
  readonly store?: string
  readonly stateless?: boolean
  readonly journalStore?: string
  readonly set?: readonly (readonly [string, string])[]
  readonly rack?: readonly (readonly string[])[]
  readonly logLevel: LogLevel
}

/**
 * Returns the exit code after all nodes have exited. Tests pass `program` to replace the command that the nodes run.
 */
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
  // Bind the load balancer's port before the nodes' ports are checked, so that the check detects a clash with it.
  await using balancer = await openBalancer(flags)
  const oneAddress = addressOf(balancer?.port ?? null)
  const layout = await findRoom({ ...flags, ...ports }, roster)
  await takeFolders(dataDir, roster, changed === null, flags.stateless === true)
  const more = [
    ...(await secretFlags(dataDir)),
    ...(flags.set ?? []).flatMap(([name, value]) => ['--set', `${name}=${value}`]),
    ...(flags.store === undefined ? [] : ['--store', flags.store]),
    ...(flags.journalStore === undefined ? [] : ['--journal-store', flags.journalStore]),
    ...(flags.stateless === true ? ['--stateless'] : []),
    '--log-level',
    flags.logLevel,
  ]
  const racks = flags.rack?.flat() ?? []
  const members = new LocalClusterMembers({ layout, program, flags: more, racks, oneAddress }, roster)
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

/** Environment variables that the nodes do not inherit, because they cannot be the same for all nodes. */
const ofOneNode = ['TIDELOG_ADVERTISE', 'TIDELOG_PEER_HOST', 'TIDELOG_PEER_PORT', 'TIDELOG_PEER_ADVERTISE']
const environmentOf = () =>
  Object.fromEntries(Object.entries(process.env).filter(([name]) => !ofOneNode.includes(name)))

/** Ignores write errors: the reader of standard output may have exited, and that must not stop the cluster. */
function print(text: string): void {
  write(text).catch(() => undefined)
}

// How many random base ports are tried.

const attemptsMax = 50

/**
 * The range for random base ports. The OS assigns no ephemeral ports from it, so the ports stay free while nodes start
 * or restart.
 */
const unassignedPorts = [10_000, 19_000] as const

async function openBalancer({ oneAddress, basePort }: ClusterStartFlags): Promise<TcpBalancer | null> {
  if (oneAddress === undefined) return null
  const port = oneAddress !== true ? oneAddress : basePort === 0 ? 0 : basePort + 400
  if (port > 65_535) throw new CliError(exitCodes.usage, `there is no port ${port}; give --one-address a port`)
  return TcpBalancer.open({ host: 'localhost', port, portOption: 'one-address' })
}

/** Returns a layout whose ports are all free. With base port 0, searches for free ports. */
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
      // A random base port may also clash with ports that another option names. That is retried too.
      return await check({ ...options, basePort: randomInt(...unassignedPorts) })
    } catch (error) {
      if (attempt === attemptsMax) throw error
    }
  }
}

/**
 * Returns the membership saved in `cluster.json`, or null if no node was ever added or removed. Also returns null if
 * the data of all nodes was deleted and they are not stateless: the cluster then starts anew.
 */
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

/**
 * Creates the nodes' data directories before any node starts. Without `cluster.json`, the number of directories records
 * the cluster's size.
 */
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

// Output of the nodes.

/**
 * Returns a function that prints a node's line, prefixed with its id. On a terminal, log entries are pretty-printed as
 * the node itself would print them.
 */
async function lineWriter(): Promise<(node: number, line: string) => void> {
  const forPeople = process.stderr.isTTY ? await prettyLine() : (line: string) => line
  process.stderr.on('error', () => undefined)
  return (node, line) => process.stderr.write(`${paint('dim', `${node} |`)} ${forPeople(line).trimEnd()}\n`)
}

async function prettyLine(): Promise<(line: string) => string> {
  const { prettyOptions } = await import('../../server/logging/log.ts')
  const { prettyFactory } = await import('pino-pretty')
  const pretty = prettyFactory({ ...prettyOptions, colorize: true })
  return line => (line.startsWith('{') ? printable(pretty(line)) : line)
}
