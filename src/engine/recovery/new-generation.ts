/**
 * A node whose directory is an older state of its cluster begins a new life of it (`cluster/lives.ts`) before it serves anybody.
 *
 * One whose journal is damaged does not: that would end the segments whose newest records may be lost, and they take no others until somebody
 * accepts that.
 */
import { isPassing, TidelogError } from '../../base/errors.ts'
import type { NodeId, TopicId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Command } from '../../cluster/commands.ts'
import { goesOn, hasRun, type NodeIdentity, notStateless, sameEra, saveIdentity } from '../../cluster/identity.ts'
import { hasBegunSince, lifeFrom, requestOfLife } from '../../cluster/lives.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { done, type Outcome } from '../../cluster/outcome.ts'
import type { Clock } from '../../io/clock.ts'
import type { LogEvent, LogStore } from '../../log/log-store.ts'
import type { SegmentCopy } from '../../log/segment-copy.ts'
import type { Node } from '../../node/node.ts'
import { requestError } from '../../node/requests.ts'
import type { RaftOptions } from '../../raft/events.ts'
import { untilDecided } from '../api/until-decided.ts'
import { loadKnownNodes } from '../joining/known-nodes.ts'
import { metadataAtStart } from './metadata-at-start.ts'

export interface NewLifeParts {
  readonly identity: Pick<NodeIdentity, 'nodeId' | 'newLife' | 'segmentIdBefore'>
  /** Entries of Raft's may be among what is lost. */
  readonly mayHaveLost: boolean
  readonly report: (event: LogEvent) => void
  readonly clock: Clock
  readonly node: () => Pick<Node, 'catchUp' | 'isOver'> & { readonly metadata: Metadata }
  readonly propose: (command: Command, requestId?: TopicId) => Promise<Outcome>
  /** Into the file of the data directory. */
  readonly saveMetadata: () => Promise<void>
  /** Between the beginning and the note of it; false: the next start has to do it again. */
  readonly reconcile?: (() => Promise<boolean>) | undefined
  /** Into the identity: the next start need not begin one. */
  readonly noteBegun: () => void
}

/**
 * Of a directory that is to begin a new life: notes the next id of a segment as far as this disk knows of any, decided or not. Before the
 * node hears of the others, and once: a life that somebody begins, it too, is known by what it has added to that.
 */
export async function noteSegmentId(
  identity: NodeIdentity,
  restored: RaftOptions['restored'],
  store: Pick<LogStore, 'whenRoom'> & { readonly io: Pick<LogStore['io'], 'disk'> },
): Promise<NodeIdentity> {
  if (identity.newLife === goesOn || identity.segmentIdBefore >= 0) return identity
  const segmentIdBefore = metadataAtStart(restored, []).nextSegmentId
  return store.whenRoom(() => saveIdentity(store.io.disk, { ...identity, segmentIdBefore }))
}

/**
 * A node without others whose journal is gone, or has lost its last registration, goes on like a restored backup once somebody accepts
 * the loss. Its own metadata would refuse it otherwise. Nothing is saved here: the start may still be refused.
 */
export async function afterLostJournal(
  identity: NodeIdentity,
  restored: RaftOptions['restored'],
  store: Pick<LogStore, 'settings' | 'isJournalDamaged' | 'damage'> & { readonly io: Pick<LogStore['io'], 'disk'> },
): Promise<NodeIdentity> {
  if (!store.settings.acceptDataLoss || !hasRun(identity) || identity.statelessEra !== notStateless) return identity
  const metadata = metadataAtStart(restored, [])
  const isGone = store.isJournalDamaged && store.damage === 0
  if (!isGone && metadata.recordedIncarnation(identity.nodeId as NodeId) >= identity.confirmed) return identity
  // A cluster node that was started without its cluster options.
  if (((await loadKnownNodes(store.io.disk, identity)) ?? []).length > 0) return identity
  const life = identity.newLife === goesOn && { newLife: sameEra, segmentIdBefore: metadata.nextSegmentId }
  return { ...identity, ...life, confirmed: 0, attempted: Math.max(identity.attempted, identity.confirmed) }
}

/**
 * A standalone broker whose journal has lost the seal of a segment: its files are newer than its metadata, so nobody would ever write
 * that partition, and later ids may have been given out. It goes on like a restored backup, once somebody accepts the loss.
 */
export function afterLostSeal(
  identity: NewLifeParts['identity'],
  { metadata, copiesOf, acceptDataLoss }: LostSealParts,
): NewLifeParts['identity'] | TidelogError {
  if (identity.newLife !== goesOn) return identity
  const lost = metadata.allPartitions().find(id => {
    const last = metadata.partition(id)?.chain.at(-1)
    return last?.state === 'open' && copiesOf(id).some(copy => copy.id === last.id && copy.end !== null)
  })
  if (lost === undefined) return identity
  if (acceptDataLoss) return { ...identity, newLife: sameEra, segmentIdBefore: metadata.nextSegmentId }
  const name = `${metadata.topics.get(lost.topicId)?.name}-${lost.index}`
  return new TidelogError(
    'CORRUPT',
    `the journal has lost the newest changes of the metadata: partition ${name} has a sealed segment that is not recorded. Restore a backup into another directory, or start with --accept-data-loss to go on without those changes and the records that followed them`,
  )
}

interface LostSealParts {
  readonly metadata: Metadata
  readonly copiesOf: (partition: PartitionId) => readonly SegmentCopy[]
  readonly acceptDataLoss: boolean
}

/** Null: this start goes on in the life that there is. */
export function newLife(parts: NewLifeParts): Promise<void> | null {
  return parts.identity.newLife === goesOn && !parts.mayHaveLost ? null : begin(parts)
}

async function begin(parts: NewLifeParts): Promise<void> {
  const { identity, mayHaveLost, report, clock, propose, saveMetadata, noteBegun } = parts
  if (mayHaveLost) {
    report({ event: 'damage', what: 'the newest changes of topics and producer ids may be among what is lost' })
    // Every program knows this command.
    await skipProducerIds({ nodeId: identity.nodeId as NodeId, clock, propose })
  }
  if (identity.newLife === goesOn) return
  if (!(await isBegun(parts, Math.max(identity.newLife, sameEra)))) return
  if ((await parts.reconcile?.()) === false) return
  try {
    // Before a copy of that era is in the store: a start takes one that its file does not know for somebody else's.
    await saveMetadata()
  } catch (error) {
    // The disk is full: the next start saves it.
    if (isPassing(error)) return
    throw error
  }
  noteBegun()
}

/** False where a node of the cluster has an older program: this one serves all the same, and the next start tries again. */
async function isBegun({ identity, node, propose, clock }: NewLifeParts, era: number): Promise<boolean> {
  const outcome = await untilDecided(clock, async () => {
    // The others register a node before it has heard what they know. What it knows itself may be from before the life that it would begin.
    if (!(await node().catchUp())) throw requestError(node().isOver ? 'CLOSED' : 'TIMED_OUT')
    const { metadata } = node()
    if (era !== sameEra && era <= metadata.era) return done()
    // Each node of a cluster that is put back is to begin one. The first has, perhaps hours ago.
    if (identity.newLife === sameEra && hasBegunSince(identity.segmentIdBefore, metadata)) return done()
    const life = lifeFrom(metadata, Math.max(era, metadata.era), clock.nowMs())
    return propose(life, requestOfLife(life, metadata))
  })
  // Another node of the cluster has begun it.
  return outcome.ok || outcome.error === 'STALE'
}

/** More than any node gives out between two looks at its metadata. */
const skippedIds = 1_000_000

export interface SkippingParts {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly propose: (command: Command) => Promise<Outcome>
}

/**
 * A lost piece of the journal may have held the newest changes of the metadata. Ids that were given out must not be given
 * out again: two producers with one id would take each other's batches for retries. So it is asked for until it is decided.
 */
export async function skipProducerIds({ nodeId, clock, propose }: SkippingParts): Promise<void> {
  await untilDecided(clock, () => propose({ do: 'allocateProducerIds', nodeId, count: skippedIds }))
}
