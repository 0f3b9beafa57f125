/**
 * The atomic register that stands in for Raft. It applies the production transitions of one partition's metadata
 * record, one command at a time. A proposal is decided once, and its retries get the same outcome (the real state
 * machine remembers outcomes by request id, chain-node.ts by proposal number).
 */
import type { NodeId, SegmentId } from '../../src/base/ids.ts'
import { invariant } from '../../src/base/invariant.ts'
import type { ChainCommand, ProposalOutcome } from '../../src/chain/events.ts'
import type { Peer } from '../../src/chain/messages.ts'
import type { Partition, Placement, ReplicationConfig } from '../../src/chain/segment.ts'
import { type ChangeContext, changePartition, createPartition } from '../../src/cluster/chain-changes.ts'
import { type Note, type Promises, recordOf } from './chain-promises.ts'

export interface Decision {
  readonly outcome: ProposalOutcome
  /** Null when nothing changed. */
  readonly note: Note | null
}

export function decide(promises: Promises, command: ChainCommand): Decision {
  const before = recordOf(promises)
  const { partition: _, ...change } = command
  const changed = changePartition(before, change, contextOf(promises))
  if (!changed.ok) return { outcome: { kind: 'refused', error: changed.error }, note: null }
  const { partition: record, value, takesSegmentId } = changed
  const outcome: ProposalOutcome = { kind: 'done', value }
  if (record === before) return { outcome, note: null }
  const nextSegment = (promises.nextSegment + (takesSegmentId ? 1 : 0)) as SegmentId
  return { outcome, note: { note: 'record', command, record, nextSegment } }
}

/** Returns the metadata record of a new partition with one open segment. */
export function firstRecord(config: ReplicationConfig, boots: readonly Peer[], next: Placement): Partition {
  const context = { nodes: registeredOf(boots), nowMs: 0, nextSegmentId: 1 as SegmentId }
  const partition = createPartition(config)
  const opened = changePartition(partition, { do: 'openFirst', version: partition.version, next }, context)
  invariant(opened.ok, 'the first segment opens')
  return opened.partition
}

function contextOf({ boots, nextSegment }: Promises): ChangeContext {
  return { nodes: registeredOf(boots), nowMs: 0, nextSegmentId: nextSegment }
}

function registeredOf(boots: readonly Peer[]): ReadonlyMap<NodeId, Peer> {
  return new Map(boots.map(peer => [peer.nodeId, peer]))
}
