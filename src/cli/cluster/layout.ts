/** The ports and data directories of a local cluster's nodes. Each kind of port increases by one from node to node. */
import { join } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { CliError } from '../terminal/failure.ts'
import { tableOf } from '../terminal/output.ts'

export interface LayoutOptions {
  readonly nodes: number
  /** The first node's Kafka port. */
  readonly basePort: number
  /** The first node's text, HTTP and peer ports. Null means the Kafka port plus 100, 200 and 300 respectively. */
  readonly textPort: number | 'off' | null
  readonly httpPort: number | 'off' | null
  readonly peerPort: number | null
  readonly dataDir: string
}

/** The id, ports and data directory with which a local node is started. */
export interface LocalNode {
  readonly nodeId: number
  readonly kafka: number
  /** Null if the listener is disabled. */
  readonly text: number | null
  readonly http: number | null
  readonly peer: number
  readonly dataDir: string
}

/** The option that gives each kind of port. */
export const portOptions = { kafka: 'base-port', text: 'text-port', http: 'http-port', peer: 'peer-port' } as const
export type PortKind = keyof typeof portOptions
const listeners = Object.keys(portOptions) as PortKind[]

const portMax = 65_535

export function layOut(options: LayoutOptions): readonly LocalNode[] {
  const { nodes, basePort, textPort, httpPort, peerPort, dataDir } = options
  const first = {
    kafka: basePort,
    text: textPort ?? basePort + 100,
    http: httpPort ?? basePort + 200,
    peer: peerPort ?? basePort + 300,
  }
  const portOf = (listener: 'text' | 'http', index: number) =>
    first[listener] === 'off' ? null : first[listener] + index
  const all = Array.from({ length: nodes }, (_, index) => ({
    nodeId: index + 1,
    kafka: first.kafka + index,
    text: portOf('text', index),
    http: portOf('http', index),
    peer: first.peer + index,
    dataDir: join(dataDir, folderOf(index + 1)),
  }))
  refuseImpossible(all)
  return all
}

export const folderOf = (nodeId: number) => `node-${nodeId}`

function refuseImpossible(nodes: readonly LocalNode[]): void {
  const takenBy = new Map<number, PortKind>()
  for (const node of nodes) {
    for (const listener of listeners) {
      const port = node[listener]
      if (port === null) continue
      const other = takenBy.get(port)
      if (port > portMax) {
        throw new CliError(
          exitCodes.usage,
          `node ${node.nodeId} would need port ${port}, but the highest port is ${portMax}; choose a lower --${portOptions[listener]}`,
        )
      }
      if (other !== undefined) {
        throw new CliError(
          exitCodes.usage,
          `--${portOptions[other]} and --${portOptions[listener]} both need port ${port}; choose ports that are further apart`,
        )
      }
      takenBy.set(port, listener)
    }
  }
}

/** The command-line arguments for one of the nodes that found the cluster. */
export function startArgs(node: LocalNode, founders: readonly LocalNode[], more: readonly string[]): string[] {
  const peers = founders.map(each => `${each.nodeId}@localhost:${each.peer}`).join(',')
  return [...wordsOf(node, { peers }), ...more]
}

/** The command-line arguments for a node that was added to the cluster later. */
export function joinArgs(node: LocalNode, all: readonly LocalNode[], more: readonly string[]): string[] {
  const others = all.filter(({ nodeId }) => nodeId !== node.nodeId)
  // If all other nodes were removed, the node names itself in `--join`.
  const join = (others.length > 0 ? others : [node]).map(({ peer }) => `localhost:${peer}`).join(',')
  return [...wordsOf(node, { join, 'peer-port': node.peer }), ...more]
}

function wordsOf(node: LocalNode, ofCluster: Readonly<Record<string, string | number>>): string[] {
  const { nodeId, kafka, text, http, dataDir } = node
  const flags = {
    'node-id': nodeId,
    ...ofCluster,
    'data-dir': dataDir,
    host: 'localhost',
    port: kafka,
    'text-port': text ?? 'off',
    'http-port': http ?? 'off',
  }
  return ['start', ...Object.entries(flags).flatMap(([name, value]) => [`--${name}`, String(value)])]
}

export const addressOf = (port: number | null) => (port === null ? null : `localhost:${port}`)

export function nodeTable(nodes: readonly LocalNode[], pids: ReadonlyMap<number, number>): string {
  return tableOf<LocalNode>(
    [
      { title: 'node', of: ({ nodeId }) => nodeId, right: true },
      { title: 'kafka', of: ({ kafka }) => addressOf(kafka) },
      { title: 'text', of: ({ text }) => addressOf(text) },
      { title: 'http', of: ({ http }) => addressOf(http) },
      { title: 'peers', of: ({ peer }) => addressOf(peer) },
      { title: 'process', of: ({ nodeId }) => pids.get(nodeId) ?? null, right: true },
      { title: 'data', of: ({ dataDir }) => dataDir },
    ],
    nodes,
  )
}

/**
 * Returns why the directory cannot hold a cluster of `nodes` nodes, or null if it can. `names` are the directory's
 * entries, and `used` are its non-empty subdirectories.
 */
export function directoryProblem(
  dataDir: string,
  names: readonly string[],
  used: readonly string[],
  nodes: number,
): string | null {
  if (names.some(name => name === 'identity' || name === 'journal' || name === 'meta.properties')) {
    const whose = names.includes('meta.properties') ? 'an Apache Kafka broker' : 'a single node'
    return `${dataDir} has the data of ${whose}; choose another --data-dir for the cluster`
  }
  const there = names.filter(name => /^node-\d+$/.test(name))
  if (!there.some(name => used.includes(name)) || there.length === nodes) return null
  return `${dataDir} has a cluster of ${there.length} nodes; start it with -n ${there.length}, or choose another --data-dir`
}
