/** `cluster info` and `cluster health`: print any node's `/api/v1/cluster` response, for people and scripts. */

import { bytesText } from '../../base/bytes-text.ts'
import { exitCodes } from '../../base/errors.ts'
import type { Survival, Tolerance } from '../../engine/health/survival.ts'
import type { Address } from '../../platform/sockets/address.ts'
import type { Nodes } from '../../server/http/cluster/types.ts'
import { parseBrokers } from '../client/brokers.ts'
import { findHttpEndpoint } from '../client/http-address.ts'
import { askApi, isObject, otherRelease, requireSameBroker } from '../client/http-api.ts'
import { checkAddresses } from '../client/one-address.ts'
import { pollUntil } from '../client/poll-until.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, HttpFlags, OutputFlags } from '../terminal/options.ts'
import { counted, type Json, paint, printable, show, tableOf } from '../terminal/output.ts'
import { problemLines } from './problem-lines.ts'

interface ShownNode {
  readonly id: number
  readonly up: boolean
  readonly state: string
  readonly controller: boolean
  readonly voter: boolean
  readonly rack: string | null
  readonly roles: readonly string[]
  readonly doors: { readonly kafka?: string | null; readonly http?: string | null }
  readonly leads: number
  readonly copies: number
  readonly behind: number
  /** Null if the node does not report it. */
  readonly version?: string | null
  readonly load: { readonly bytesInPerSecond: number; readonly bytesOutPerSecond: number } | null
}

interface Move {
  readonly topic: string
  readonly partition: number
  readonly from: number
  readonly to: number
}

interface Affected {
  readonly topic: string
  readonly partition: number
  readonly leader: number | null
  readonly replicas: readonly number[]
  readonly inSyncReplicas: readonly number[]
  readonly why: string
}

interface ClusterFacts {
  readonly clusterId: string
  readonly status: string
  /** The previous release does not report it. */
  readonly featureLevel?: number
  readonly nodes: readonly ShownNode[]
  readonly partitions: { readonly total: number }
  readonly problems: readonly { readonly code: string; readonly message: string }[]
  readonly affected: readonly Affected[]
  readonly notes: readonly { readonly code: string; readonly message: string }[]
  readonly missingBytes: number
  readonly survives: Survival
  readonly lost: readonly Json[]
  readonly drains: readonly { readonly node: number; readonly removable: boolean }[]
  readonly moves: readonly Move[]
}

type Flags = BrokerFlags & HttpFlags & OutputFlags

export async function showCluster(flags: Flags): Promise<void> {
  const facts = await askCluster(flags)
  const versions = await askVersions(flags)
  const cluster = { ...facts, nodes: facts.nodes.map(node => ({ ...node, version: versions.get(node.id) ?? null })) }
  await show(flags.output, {
    data: cluster as unknown as Json,
    names: () => cluster.nodes.map(({ id }) => String(id)),
    table: () => clusterText(cluster),
  })
}

/** The route is missing with `--console off`. */
async function askVersions(flags: Flags): Promise<Map<number, string | undefined>> {
  const { address } = await findHttpEndpoint(flags)
  const { nodes = [] } = (await askApi(address, '/api/v1/cluster/nodes').catch(() => ({}))) as Partial<Nodes>
  return new Map(nodes.map(({ id, facts }) => [id, facts?.version]))
}

export function clusterText(cluster: ClusterFacts): string {
  const level = cluster.featureLevel === undefined ? '' : `feature level ${cluster.featureLevel}\n`
  return `${headOf(cluster)}${level}${movesLine(cluster.moves)}\n${nodeTable(cluster)}`
}

export async function showClusterHealth(flags: Flags & { readonly wait?: number }): Promise<void> {
  if (flags.http === undefined) await checkAddresses(parseBrokers(flags.brokers)[0] as Address)
  const cluster = await pollUntil(
    flags.wait ?? 0,
    () => askCluster(flags),
    ({ status }) => status === 'healthy',
  )
  const { status, problems, affected, partitions, notes, missingBytes, lost, drains, survives } = cluster
  await show(flags.output, {
    data: { status, problems, notes, survives, partitions, missingBytes, lost, drains, affected } as unknown as Json,
    names: () => [status],
    table: () =>
      `${headOf(cluster)}${survivalLines(survives)}${affected.length === 0 ? '' : `\n${affectedText(cluster)}`}`,
  })
  if (status === 'healthy') return
  const mayPass = !problems.some(({ code }) => code === 'RECORDS_LOST' || code === 'RECORDS_CORRUPT')
  const todo = flags.wait === undefined && mayPass ? '; --wait 30s waits until it is healthy' : ''
  const causes = problems[0]?.code === 'VOLUME_NEEDED' ? problems.slice(0, 1) : problems
  const summaries = problemLines(causes).map(({ summary }) => summary)
  throw new CliError(exitCodes.unhealthy, `the cluster is ${status}: ${summaries.join('; ')}${todo}`)
}

export async function askCluster(flags: BrokerFlags & HttpFlags): Promise<ClusterFacts> {
  const endpoint = await findHttpEndpoint(flags)
  await requireSameBroker(endpoint, flags)
  const answer = await askApi(endpoint.address, '/api/v1/cluster')
  if (isCluster(answer)) return answer
  throw otherRelease('its cluster')
}

function isCluster(answer: unknown): answer is ClusterFacts {
  const { status, partitions, survives, nodes, problems, notes, affected, lost, drains, moves } = isObject(answer)
    ? answer
    : {}
  const lists = [nodes, problems, notes, affected, lost, drains, moves]
  return typeof status === 'string' && [partitions, survives].every(isObject) && lists.every(Array.isArray)
}

const colours = { healthy: 'green', degraded: 'yellow', failing: 'red' } as const

/** One summary line for the cluster, then one line for each problem and each note. */
function headOf({ clusterId, status, nodes, partitions, problems, notes }: ClusterFacts): string {
  const colour = colours[status as keyof typeof colours] ?? 'bold'
  const facts = `${counted(nodes.length, 'node')}, ${counted(partitions.total, 'partition')}`
  const lines = [`${paint(colour, printable(status))}  ${facts}  ${paint('dim', printable(clusterId))}`]
  for (const { line } of problemLines(problems)) lines.push(`- ${printable(line)}`)
  for (const { message } of notes) lines.push(`note: ${printable(message)}`)
  return lines.map(line => `${line}\n`).join('')
}

/**
 * Prints how many failures the metadata and the records tolerate. Machines are listed only if fewer machine failures
 * than node failures are tolerated.
 */
export function survivalLines(survives: Survival): string {
  const line = (what: string, tolerance: Tolerance | null) => {
    if (tolerance === null) return ''
    const { nodes, machines, racks } = tolerance
    const counts = [
      counted(nodes, 'node'),
      ...(machines < nodes ? [counted(machines, 'machine')] : []),
      ...(racks === null ? [] : [counted(racks, 'rack')]),
    ]
    return `${what} the loss of: ${counts.join(', ')}\n`
  }
  return line('metadata survives', survives.metadata) + line('records survive', survives.records)
}

const movesNamedMax = 3

function movesLine(moves: readonly Move[]): string {
  if (moves.length === 0) return ''
  const named = moves.slice(0, movesNamedMax).map(({ topic, partition, from, to }) => {
    const where = from === to ? 'to other replicas' : `from node ${from} to node ${to}`
    return `${printable(topic)}-${partition} ${where}`
  })
  const more = moves.length > named.length ? ` and ${moves.length - named.length} more` : ''
  return `moving: ${named.join(', ')}${more}\n`
}

function stateText(isUp: boolean, state: string): string {
  if (state === 'active') return isUp ? 'up' : 'down'
  return isUp || state === 'lost' ? state : `${state}, down`
}

function nodeTable({ nodes, drains }: ClusterFacts): string {
  const drainOf = (id: number) => drains.find(({ node }) => node === id)
  const hasRoles = nodes.some(({ roles }) => roles.length === 1)
  const hasLoad = nodes.some(({ load }) => load != null && load.bytesInPerSecond + load.bytesOutPerSecond > 0)
  const rate = (title: string, field: keyof NonNullable<ShownNode['load']>) => ({
    title,
    of: ({ load }: ShownNode) => `${bytesText(load?.[field] ?? 0)}/s`,
    right: true,
  })
  return tableOf<ShownNode>(
    [
      { title: 'node', of: ({ id }) => id, right: true },
      {
        title: 'state',
        of: ({ id, up, state }) => stateText(up, state === 'draining' && drainOf(id)?.removable ? 'drained' : state),
      },
      { title: 'role', of: ({ controller, voter }) => (controller ? 'leader' : voter ? 'voter' : 'learner') },
      ...(hasRoles ? [{ title: 'serves as', of: ({ roles }: ShownNode) => roles.join(',') }] : []),
      { title: 'leads', of: ({ leads }) => leads, right: true },
      // A draining node gets no new records, and so counts 0, while it still has segments that are needed.
      {
        title: 'copies',
        of: ({ id, copies }) => (copies === 0 && drainOf(id)?.removable === false ? null : copies),
        right: true,
      },
      { title: 'behind', of: ({ behind }) => behind, right: true },
      ...(hasLoad ? [rate('in', 'bytesInPerSecond'), rate('out', 'bytesOutPerSecond')] : []),
      { title: 'kafka', of: ({ doors }) => doors.kafka ?? null },
      { title: 'http', of: ({ doors }) => doors.http ?? null },
      { title: 'rack', of: ({ rack }) => rack },
      ...(nodes.some(({ version }) => version)
        ? [{ title: 'version', of: ({ version = null }: ShownNode) => version }]
        : []),
    ],
    nodes,
  )
}

const rowsOfOneCauseMax = 10

/**
 * Limits the table of affected partitions if the cause is a missing journal volume. That affects many partitions in the
 * same way, and their rows would push the cause off the screen.
 */
export function affectedText({ affected, problems }: Pick<ClusterFacts, 'affected' | 'problems'>): string {
  if (affected.length <= rowsOfOneCauseMax || problems[0]?.code !== 'VOLUME_NEEDED') return affectedTable(affected)
  return `${affectedTable(affected.slice(0, rowsOfOneCauseMax))}and more; --output json lists ${affected.length}\n`
}

function affectedTable(affected: readonly Affected[]): string {
  return tableOf<Affected>(
    [
      { title: 'topic', of: ({ topic }) => topic },
      { title: 'partition', of: ({ partition }) => partition, right: true },
      { title: 'leader', of: ({ leader }) => leader, right: true },
      { title: 'copies', of: ({ replicas }) => replicas.join(',') },
      { title: 'in sync', of: ({ inSyncReplicas }) => inSyncReplicas.join(',') },
      { title: 'why', of: ({ why }) => why },
    ],
    affected,
  )
}
