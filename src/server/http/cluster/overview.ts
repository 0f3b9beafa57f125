/**
 * The data for the console's overview: health and the last hour's history of the topics that the caller may describe,
 * and how clients connect.
 */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { accessRules } from '../../../broker/access/api-permissions.ts'
import { clientAddressesOf, hostSeen } from '../../../cluster/metadata.ts'
import type { Topic, Traffic } from '../../../engine/api/storage.ts'
import type { Engine } from '../../../engine/engine.ts'
import { viewCluster, viewCurrentCluster } from '../../../engine/health/cluster-view.ts'
import { machineClock } from '../../../io/clock.ts'
import { addressText } from '../../../platform/sockets/address.ts'
import { packageFolder } from '../../../platform/version.ts'
import { clusterHistory } from '../../../services/activity/history.ts'
import { type Point, slotMs } from '../../../services/activity/ring.ts'
import { type ClusterProblem, metadataBehind, statusOf } from '../../../wire/internal/cluster-findings.ts'
import { parametersIn } from '../query.ts'
import type { ReadCall } from '../route.ts'
import type { CallerView } from '../subject.ts'
import { maySeeCluster, selectTopics } from './selection.ts'
import type { Health, History, Listeners, Rates } from './types.ts'

/** The most topics and partitions that a message names. */
const namedMax = 3

export async function describeHealth(seen: CallerView, { query }: ReadCall): Promise<Health> {
  parametersIn(query, [])
  const { see, engine } = seen
  const own = selectTopics(seen, undefined)
  const counts = { topics: own.length, partitions: own.reduce((sum, { partitions }) => sum + partitions.length, 0) }
  if (!maySeeCluster(seen)) {
    const problems = await problemsOfTopics(engine(), own)
    return { status: statusOf(problems), scope: 'topics', problems, notes: see().tenantNotes(), nodes: null, ...counts }
  }
  const [{ status, problems, notes, nodes }, ofQueues] = await Promise.all([
    viewCurrentCluster(engine(), () => see().topics(), namedMax),
    see().queueNotes(),
  ])
  const up = nodes.filter(({ isUp }) => isUp).length
  return {
    status,
    scope: 'cluster',
    problems,
    notes: [...notes, ...ofQueues, ...see().tenantNotes()],
    nodes: { total: nodes.length, up },
    ...counts,
  }
}

/**
 * The problem codes shown to a caller who may not describe the cluster. Each concerns only the caller's topics, or says
 * that the report may be stale.
 */
const ofPartitions: ReadonlySet<ClusterProblem['code']> = new Set([
  'NO_QUORUM',
  'RECORDS_LOST',
  'NO_LEADER',
  'RECORDS_OFFLINE',
  'TOO_FEW_IN_SYNC',
])

async function problemsOfTopics(engine: Engine, topics: readonly Topic[]): Promise<ClusterProblem[]> {
  const { corruption } = await engine.health.askNodes()
  const isCurrent = engine.quorum().leaderId < 0 || (await engine.catchUp())
  const names = new Set(topics.map(({ name }) => name))
  const segments = corruption.segments.filter(({ topic }) => names.has(topic))
  const view = viewCluster(engine, topics, namedMax, { segments, silent: [] })
  const problems = view.problems.filter(({ code }) => ofPartitions.has(code) || code.endsWith('_CORRUPT'))
  const { underReplicated: count } = view.partitions
  const message = `${count === 1 ? '1 partition has' : `${count} partitions have`} fewer replicas than wanted`
  if (count > 0) problems.push({ code: 'COPIES_MISSING', message })
  return isCurrent ? problems : [...problems, metadataBehind(engine.nodeId)]
}

export async function describeHistory(seen: CallerView, { query }: ReadCall): Promise<History> {
  const { topic } = parametersIn(query, ['topic'])
  const topics = selectTopics(seen, topic)
  const engine = seen.engine()
  const gateway = seen.gateway()
  // Only a caller who may describe the cluster and all topics gets cluster-wide totals. These include deleted topics,
  // which ACLs may have hidden from other callers.
  const seesAll =
    topic === undefined && maySeeCluster(seen) && topics.length === engine.topics().filter(one => !one.internal).length
  const { fromMs, points, missing, current } = await clusterHistory(seen.broker().activity, {
    nodes: engine.nodes(),
    nowMs: machineClock(engine.clusterClock ?? seen.clock).nowMs(),
    topicIds: seesAll ? null : topics.map(({ id }) => id),
    maySeeGroup: groupId => gateway.permits(accessRules.describeGroups, groupId),
  })
  const isRecorded = topic === undefined || topics[0]?.internal === false
  const series = (name: keyof Point) =>
    points.map(point => (Number.isNaN(point[name]) || !isRecorded ? null : rounded(point[name])))
  return {
    fromMs,
    stepMs: slotMs,
    recordsIn: series('recordsIn'),
    bytesIn: series('bytesIn'),
    bytesOut: series('bytesOut'),
    lag: series('lag'),
    missing: missing.map(({ nodeId: node, ...range }) => ({ node, ...range })),
    current: current === null ? null : ratesOf(current),
  }
}

export async function describeListeners(seen: CallerView, { query }: ReadCall): Promise<Listeners> {
  parametersIn(query, [])
  const command = existsSync(join(packageFolder(), 'src/cli/main.ts')) ? 'bin/tidelog' : 'tidelog'
  const engine = seen.engine()
  const nodes = engine.nodes()
  const seesCluster = maySeeCluster(seen)
  const others = seesCluster ? nodes.filter(({ nodeId }) => nodeId !== engine.nodeId) : []
  const otherNodes = others.flatMap(({ nodeId: id, addresses }) => {
    const address = clientAddressesOf({ addresses }, nodes).find(({ name }) => name === 'http')
    return address ? { id, http: addressText({ host: hostSeen(address, 'localhost'), port: address.port }) } : []
  })
  const own = engine.node.metadata.peers.get(engine.nodeId)
  const peer = seesCluster && own?.host ? addressText(own) : null
  const isCurrent = engine.quorum().leaderId >= 0 && (await engine.catchUp())
  return { command, createsTopics: false, listeners: [], ...seen.clientSettings?.(), otherNodes, peer, isCurrent }
}

export const ratesOf = ({ recordsIn, bytesIn, bytesOut }: Traffic): Rates => ({
  recordsIn: rounded(recordsIn),
  bytesIn: rounded(bytesIn),
  bytesOut: rounded(bytesOut),
})

const rounded = (value: number) => (value >= 100 ? Math.round(value) : Math.round(value * 100) / 100)
