/** Text descriptions of segments and events, for the segment diagram's popup, the segment table and the timeline. */
import type { ChainPartition, ChainSegment, TimelineEvent } from '../../server/http/cluster/types.ts'
import { bytes, count, plural } from '../core/format.ts'

const sealReasons: Readonly<Record<string, string>> = {
  size: 'it was full',
  age: 'it was old enough',
  rotation: 'the partition moved',
  reassignment: 'the partition was reassigned',
  'replica lost': 'a replica was lost',
  'replica joined': 'a replica was added',
  'replicas wanted': 'the replication settings changed',
  recovery: 'its writer was gone',
  'forced recovery': 'an operator forced its recovery',
}

const rewrites: Readonly<Record<string, string>> = {
  compaction: 'Sealed and compacted',
  merge: 'Merged from smaller segments',
  'given up': 'Lost, and given up by an operator',
}

export const placeNames = { disk: 'Disk', both: 'Disk and object store', store: 'Object store' } as const

export const wasRecovered = ({ sealReason }: ChainSegment) => sealReason?.endsWith('recovery') === true

/** Whether the segment is unsealed although its partition has no leader. */
export const isOrphan = ({ leader }: ChainPartition, { end }: ChainSegment) => end === null && leader === null

export function stateText(partition: ChainPartition, segment: ChainSegment): string {
  const { state, sealReason } = segment
  if (state === 'sealing') return 'Being sealed: its writer is gone'
  if (state === 'open') return isOrphan(partition, segment) ? 'Open, but its writer is gone' : 'Open'
  if (state === 'deleting') return 'Being deleted'
  const reason = sealReasons[sealReason ?? '']
  return rewrites[sealReason ?? ''] ?? (reason === undefined ? 'Sealed' : `Sealed: ${reason}`)
}

export function offsetsText(partition: ChainPartition, segment: ChainSegment): string {
  const base = Math.max(segment.base, partition.start)
  const end = segment.end ?? partition.end
  if (end === null) return `from ${count(base)}`
  return end <= base ? 'no records' : `${count(base)} to ${count(end - 1)}`
}

export function segmentText(partition: ChainPartition, segment: ChainSegment): string {
  const { writer, replicas, place } = segment
  return [
    `Written by node ${writer}`,
    stateText(partition, segment),
    segment.bytes === null ? 'Size not known' : bytes(segment.bytes),
    `Offsets: ${offsetsText(partition, segment)}`,
    replicas.length === 0 ? 'No replica' : `Replicas on ${nodesText(replicas)}`,
    placeNames[place],
  ].join('. ')
}

export function nodesText(ids: readonly number[]): string {
  if (ids.length > 5) return `${ids.length} nodes`
  return ids.length === 1 ? `node ${ids[0]}` : `nodes ${ids.slice(0, -1).join(', ')} and ${ids.at(-1)}`
}

const nodeEvents = {
  joined: 'joined the cluster',
  started: 'started',
  returned: 'is back',
  down: 'went down',
  controller: 'became the controller',
  draining: 'began to drain',
  undrained: 'stopped draining',
  lost: 'was declared lost',
  removed: 'was removed',
} as const

export function eventText(event: TimelineEvent): string {
  if ('node' in event) return `Node ${event.node} ${nodeEvents[event.kind]}`
  const { kind, from, to, segments } = event
  const partitions = plural(segments, 'partition')
  if (kind === 'failover') return `Failover: ${nodesText(to)} took over ${partitions} from node ${from}`
  if (kind === 'recovery') return `Node ${from} recovered ${partitions}`
  if (kind === 'handover') return `Node ${from} handed ${partitions} to ${nodesText(to)}`
  return `${plural(segments, 'segment')} rolled${kind === 'replicas' ? ' to change replicas' : ''}`
}
