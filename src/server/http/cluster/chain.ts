/** Serves `/api/v1/chain`: a page of partitions of one or many topics, each with its newest segments. */

import { isDiskless, type Segment } from '../../../chain/segment.ts'
import { placeOf } from '../../../engine/api/segment-place.ts'
import type { PartitionApi } from '../../../engine/api/storage.ts'
import type { Engine } from '../../../engine/engine.ts'
import { isKnown, type PartitionView } from '../../../services/gateway/leader-offsets.ts'
import { HttpProblem } from '../problem.ts'
import { integerIn, parametersIn } from '../query.ts'
import type { ReadCall } from '../route.ts'
import type { CallerView } from '../subject.ts'
import { selectTopics } from './selection.ts'
import type { Chain, ChainPartition, ChainSegment } from './types.ts'

export const chainBounds = { limit: 24, limitMax: 200, segments: 40, segmentsMax: 1_000, pageSegmentsMax: 10_000 }

interface Row {
  readonly topic: string
  readonly partition: PartitionApi
}

export async function describeChain(seen: CallerView, { query }: ReadCall): Promise<Chain> {
  const asked = parametersIn(query, ['topic', 'partition', 'match', 'limit', 'segments', 'after'])
  const limit = integerIn(asked.limit ?? String(chainBounds.limit), 'limit', 1, chainBounds.limitMax)
  const segments = integerIn(asked.segments ?? String(chainBounds.segments), 'segments', 1, chainBounds.segmentsMax)
  const index = asked.partition === undefined ? null : integerIn(asked.partition, 'partition', 0, 2 ** 31 - 1)
  const match = asked.match?.toLowerCase() ?? ''
  const rows = selectTopics(seen, asked.topic)
    .filter(({ name }) => name.toLowerCase().includes(match))
    .flatMap(({ name: topic, partitions }) => partitions.map(partition => ({ topic, partition })))
    .filter(({ partition }) => index === null || partition.index === index)
  const from = firstAfter(rows, asked.after)
  const page = rows.slice(from, from + limit)
  const engine = seen.engine()
  const openIds = page.map(({ partition }) => engine.node.metadata.partition(partition)?.chain.at(-1)?.id)
  const views = await seen.see().partitions(page.map(({ partition }) => partition))
  const segmentsMax = Math.min(segments, Math.floor(chainBounds.pageSegmentsMax / page.length))
  const byLeader = Map.groupBy(rows, ({ partition }) => partition.leader)
  const drains = engine.health.departures.drains()
  const isRemovable = (id: number) => drains.some(drain => drain.nodeId === id && drain.isRemovable)
  return {
    nodes: [...engine.node.metadata.nodes]
      .sort(([a], [b]) => a - b)
      .map(([id, { isUp: up, state }]) => ({
        id,
        up,
        state,
        removable: isRemovable(id),
        writes: byLeader.get(id)?.length ?? 0,
      })),
    total: rows.length,
    skipped: from,
    partitions: page.flatMap((row, i) => {
      // If the partition has rolled since the leader reported, the report does not describe the current open segment.
      const hasRolled = engine.node.metadata.partition(row.partition)?.chain.at(-1)?.id !== openIds[i]
      return chainOf(engine, row, views[i] ?? row.partition, hasRolled, segmentsMax) ?? []
    }),
    previous: from === 0 ? null : cursorOf(rows[from - limit - 1]),
    next: from + limit < rows.length ? cursorOf(page.at(-1)) : null,
  }
}

const cursorOf = (row: Row | undefined) => (row === undefined ? '' : `${row.topic}/${row.partition.index}`)

function firstAfter(rows: readonly Row[], after: string | undefined): number {
  if (after === undefined || after === '') return 0
  const [, name, index] = /^([^/]+)\/(\d{1,10})$/.exec(after) ?? []
  if (name === undefined) throw new HttpProblem('BAD_REQUEST', 'after is not valid', 'pass the value of `next`')
  const found = rows.findIndex(
    ({ topic, partition }) => topic > name || (topic === name && partition.index > Number(index)),
  )
  return found < 0 ? rows.length : found
}

/** Describes one partition's segment chain. Null if the topic was deleted meanwhile. */
function chainOf(
  engine: Engine,
  { topic, partition }: Row,
  view: PartitionView,
  hasRolled: boolean,
  segmentsMax: number,
): ChainPartition | null {
  const record = engine.node.metadata.partition(partition)
  if (record === null) return null
  const { leader, redundancy } = partition
  const isOfLeader = isKnown(engine, partition, view)
  const openBytes = ({ replicas }: Segment) => {
    const hasSize = isOfLeader || replicas.some(({ nodeId }) => nodeId === engine.nodeId)
    return hasSize ? ((hasRolled ? partition : view).segments(1)[0]?.bytes ?? null) : null
  }
  // The segment chain keeps its newest sealed segment even below the log start offset, for its producer state. Omit
  // that segment.
  const retained = record.chain.filter(({ end }) => end === null || end > record.logStartOffset)
  const older = retained.slice(0, -segmentsMax)
  return {
    topic,
    partition: partition.index,
    leader: leader < 0 ? null : leader,
    start: record.logStartOffset,
    end: isOfLeader ? Math.max(view.highWatermark, retained.at(-1)?.base ?? 0) : null,
    replicationFactor: redundancy.wanted,
    inSyncReplicas: redundancy.inSync,
    older: { segments: older.length, bytes: older.reduce((sum, { bytes }) => sum + bytes, 0) },
    segments: retained
      .slice(-segmentsMax)
      .map(segment => segmentOf(engine, segment, segment.end === null ? openBytes(segment) : segment.bytes)),
  }
}

function segmentOf({ node }: Engine, segment: Segment, bytes: number | null): ChainSegment {
  const { id, base, end, state, writer, writeEpoch: epoch, createdAtMs, sealReason, complete } = segment
  const replicas = segment.replicas
    .filter(
      ({ nodeId, diskId }) =>
        (complete?.includes(nodeId) ?? true) && node.metadata.nodes.get(nodeId)?.diskId === diskId,
    )
    .map(({ nodeId }) => nodeId)
    .sort((a, b) => a - b)
  // A diskless segment is in the object store's journal from its first record on. A local disk only caches it.
  const place = isDiskless(segment) ? 'store' : placeOf(segment)
  const reason = sealReason === 'none' ? null : sealReason
  return { id, base, end, bytes, state, writer, epoch, createdAtMs, sealReason: reason, place, replicas }
}
