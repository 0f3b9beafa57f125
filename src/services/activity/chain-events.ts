/**
 * Derives roll and failover events from the segment chains in the metadata. Of two consecutive segments, the first
 * stores why it was sealed, and the second's creation time says when. Every node therefore reports the same events,
 * also after a restart, for as long as retention keeps the segments. An empty segment is removed from the chain when it
 * is sealed, which also loses the time of the preceding seal.
 *
 * One failure seals thousands of segments, so seals of the same kind and time are merged into one event. Bound: at most
 * `segmentsMax` segments are scanned, the newest of each partition.
 */
import type { NodeId } from '../../base/ids.ts'
import type { SealReason, Segment } from '../../chain/segment.ts'
import { type Steps, WorkSliceCounter } from '../../io/steps.ts'

export const chainEventKinds = ['failover', 'recovery', 'handover', 'replicas', 'roll'] as const

export interface ChainEvent {
  readonly kind: (typeof chainEventKinds)[number]
  /** When the first of this event's segments was sealed. */
  atMs: number
  /** The previous writer. Null for rolls and replica changes, which are counted across all writers. */
  readonly from: NodeId | null
  readonly to: Set<NodeId>
  segments: number
  readonly topics: Set<string>
}

type ChainEntry = Pick<Segment, 'writer' | 'sealReason' | 'createdAtMs' | 'writeEpoch' | 'recoveryEpoch'>

export interface TopicChains {
  readonly name: string
  readonly partitions: readonly { readonly chain: readonly ChainEntry[] }[]
}

const segmentsMax = 100_000
/** Seals of the same kind and writer that are at most this far apart are merged into one event. */
const burstMs = 5_000
/** Segment rolls can happen continuously, so all rolls in the same minute are merged into one event. */
const rollsMs = 60_000

/** Returns the events, oldest first. */
export function* chainEvents(topics: readonly TopicChains[]): Steps<ChainEvent[]> {
  const partitionCount = topics.reduce((sum, { partitions }) => sum + partitions.length, 0)
  const newestMax = Math.max(Math.floor(segmentsMax / partitionCount), 2)
  const buckets = new Map<string, ChainEvent>()
  const steps = new WorkSliceCounter()
  for (const { name, partitions } of topics) {
    for (const { chain } of partitions) {
      const newest = chain.slice(-newestMax)
      for (let i = 1; i < newest.length; i++) count(buckets, name, newest[i - 1] as ChainEntry, newest[i] as ChainEntry)
      if (steps.isFullWith(newest.length)) yield
    }
  }
  return joinBursts([...buckets.values()].sort((a, b) => a.atMs - b.atMs || (a.from ?? 0) - (b.from ?? 0)))
}

function count(
  buckets: Map<string, ChainEvent>,
  topic: string,
  sealed: ChainEntry,
  { writer, writeEpoch, createdAtMs: atMs }: ChainEntry,
): void {
  const kind = kindOf(sealed.sealReason, sealed.writer !== writer)
  if (kind === null) return
  // The epochs show whether this segment directly followed `sealed`, or a removed segment lay between them. A writer
  // that resumes after a restart also raises its epoch, so a roll by the same writer counts regardless.
  const isNext = writeEpoch === Math.max(sealed.writeEpoch, sealed.recoveryEpoch ?? 0) + 1
  if (!isNext && (kind !== 'roll' || sealed.writer !== writer)) return
  const from = kind === 'roll' || kind === 'replicas' ? null : sealed.writer
  const key = `${kind} ${from} ${Math.floor(atMs / (kind === 'roll' ? rollsMs : 1000))}`
  const event = buckets.get(key) ?? { kind, atMs, from, to: new Set(), segments: 0, topics: new Set() }
  buckets.set(key, event)
  event.atMs = Math.min(event.atMs, atMs)
  event.segments++
  event.to.add(writer)
  event.topics.add(topic)
}

/** Maps a seal reason to an event kind. Returns null for a rewritten segment, whose original seal reason is lost. */
function kindOf(reason: SealReason, hasNewWriter: boolean): ChainEvent['kind'] | null {
  switch (reason) {
    case 'recovery':
    case 'forced recovery':
      return hasNewWriter ? 'failover' : 'recovery'
    case 'size':
    case 'age':
      return 'roll'
    case 'rotation':
    case 'reassignment':
    case 'replica lost':
    case 'replica joined':
    case 'replicas wanted':
      return hasNewWriter ? 'handover' : 'replicas'
    default:
      return null
  }
}

function joinBursts(events: readonly ChainEvent[]): ChainEvent[] {
  const latest = new Map<string, { readonly event: ChainEvent; readonly endMs: number }>()
  return events.filter(event => {
    const key = `${event.kind} ${event.from}`
    const before = latest.get(key)
    const isNew = event.kind === 'roll' || before === undefined || event.atMs - before.endMs > burstMs
    latest.set(key, { event: isNew ? event : before.event, endMs: event.atMs })
    if (isNew) return true
    before.event.segments += event.segments
    for (const nodeId of event.to) before.event.to.add(nodeId)
    for (const topic of event.topics) before.event.topics.add(topic)
    return false
  })
}
