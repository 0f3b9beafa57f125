/**
 * A node whose data directory holds an older state of its cluster begins a new cluster generation
 * (`cluster/generations.ts`) before it serves clients.
 *
 * A node with a corrupt journal does not. A new generation would seal the segments whose newest records may be lost,
 * but their partitions must accept no further records until an operator accepts the loss.
 */
import { isTransient, TidelogError } from '../base/errors.ts'
import type { NodeId, TopicId } from '../base/ids.ts'
import type { PartitionId } from '../chain/segment.ts'
import type { Command } from '../cluster/commands.ts'
import { beginGenerationCommand, generationRequestId, hasBegunSince } from '../cluster/generations.ts'
import { goesOn, hasRun, type NodeIdentity, notStateless, sameEra, saveIdentity } from '../cluster/identity.ts'
import type { Metadata } from '../cluster/metadata.ts'
import { done, type Outcome } from '../cluster/outcome.ts'
import type { Clock } from '../io/clock.ts'
import type { LogEvent } from '../log/log-hooks.ts'
import type { LogManager } from '../log/log-manager.ts'
import type { SegmentReplica } from '../log/segments/segment-replica.ts'
import { loadKnownNodes } from '../node/joining/known-nodes.ts'
import type { Node } from '../node/node.ts'
import { requestError } from '../node/requests.ts'
import type { RaftOptions } from '../raft/events.ts'
import { metadataAtStart } from './metadata-at-start.ts'
import { untilDecided } from './until-decided.ts'

export interface NewGenerationDeps {
  readonly identity: Pick<NodeIdentity, 'nodeId' | 'newLife' | 'segmentIdBefore'>
  /** Whether Raft entries may have been lost with a corrupt part of the journal. */
  readonly mayHaveLost: boolean
  readonly report: (event: LogEvent) => void
  readonly clock: Clock
  readonly node: () => Pick<Node, 'catchUp' | 'isOver'> & { readonly metadata: Metadata }
  readonly propose: (command: Command, requestId?: TopicId) => Promise<Outcome>
  readonly pauseRetention: () => Promise<void>
  /** Saves a metadata snapshot in the data directory. */
  readonly saveMetadata: () => Promise<void>
  /** Records in the identity file that the next start need not begin a new generation. */
  readonly noteBegun: () => void
}

/**
 * For a data directory that must begin a new cluster generation, saves the next segment id according to this disk's
 * whole Raft log, committed or not. This happens once, before the node contacts the others. A large jump beyond that id
 * later shows that some node, possibly this one, has begun the generation.
 */
export async function noteSegmentId(
  identity: NodeIdentity,
  restored: RaftOptions['restored'],
  logManager: Pick<LogManager, 'whenRoom'> & { readonly io: Pick<LogManager['io'], 'disk'> },
): Promise<NodeIdentity> {
  if (identity.newLife === goesOn || identity.segmentIdBefore >= 0) return identity
  const segmentIdBefore = metadataAtStart(restored, []).nextSegmentId
  return logManager.whenRoom(() => saveIdentity(logManager.io.disk, { ...identity, segmentIdBefore }))
}

/**
 * Handles a standalone broker whose journal is missing, or is older or newer than its identity file. Once an operator
 * accepts the loss, the broker continues like a restored backup; otherwise its own metadata would refuse its
 * registration. Nothing is saved here, because the start may still be refused.
 */
export async function afterLostJournal(
  identity: NodeIdentity,
  restored: RaftOptions['restored'],
  logManager: Pick<LogManager, 'settings' | 'isJournalDamaged' | 'findings'> & {
    readonly io: Pick<LogManager['io'], 'disk'>
  },
): Promise<NodeIdentity> {
  if (!logManager.settings.acceptDataLoss || !hasRun(identity) || identity.statelessEra !== notStateless)
    return identity
  const metadata = metadataAtStart(restored, [])
  const isGone = logManager.isJournalDamaged && logManager.findings.damage === 0
  const recorded = metadata.recordedIncarnation(identity.nodeId as NodeId)
  const attempted = Math.max(identity.attempted, identity.confirmed)
  if (!isGone && identity.confirmed <= recorded && recorded <= attempted) return identity
  // Change nothing for a cluster node that was only started without its cluster options.
  if (((await loadKnownNodes(logManager.io.disk, identity)) ?? []).length > 0) return identity
  const generation = identity.newLife === goesOn && { newLife: sameEra, segmentIdBefore: metadata.nextSegmentId }
  return { ...identity, ...generation, confirmed: 0, attempted: Math.max(attempted, recorded) }
}

/**
 * Handles a standalone broker whose journal has lost the metadata entry that sealed a segment. The broker's files are
 * then newer than its metadata: the partition would never get a writer, and later ids may already have been given out.
 * Once an operator accepts the loss, the broker continues like a restored backup.
 */
export function afterLostSeal(
  identity: NewGenerationDeps['identity'],
  { metadata, replicasOf, acceptDataLoss }: LostSealDeps,
): NewGenerationDeps['identity'] | TidelogError {
  if (identity.newLife !== goesOn) return identity
  const lost = metadata.allPartitions().find(id => {
    const last = metadata.partition(id)?.chain.at(-1)
    return last?.state === 'open' && replicasOf(id).some(replica => replica.id === last.id && replica.end !== null)
  })
  if (lost === undefined) return identity
  if (acceptDataLoss) return { ...identity, newLife: sameEra, segmentIdBefore: metadata.nextSegmentId }
  const name = `${metadata.topics.get(lost.topicId)?.name}-${lost.index}`
  return new TidelogError(
    'CORRUPT',
    `the journal has lost the newest changes of the metadata: partition ${name} has a sealed segment that is not recorded. Restore a backup into another directory, or start with --accept-data-loss to go on without those changes and the records that followed them`,
  )
}

interface LostSealDeps {
  readonly metadata: Metadata
  readonly replicasOf: (partition: PartitionId) => readonly SegmentReplica[]
  readonly acceptDataLoss: boolean
}

/** Begins a new generation or skips producer ids if necessary. Returns null if this start needs neither. */
export function beginGenerationIfNeeded(deps: NewGenerationDeps): Promise<void> | null {
  return deps.identity.newLife === goesOn && !deps.mayHaveLost ? null : begin(deps)
}

async function begin(deps: NewGenerationDeps): Promise<void> {
  const { identity, mayHaveLost, report, clock, propose, saveMetadata, noteBegun } = deps
  if (mayHaveLost) {
    report({ event: 'damage', what: 'the newest changes of topics and producer ids may be among what is lost' })
    await skipProducerIds({ nodeId: identity.nodeId as NodeId, clock, propose })
  }
  if (identity.newLife === goesOn) return
  await proposeGeneration(deps, Math.max(identity.newLife, sameEra))
  try {
    // Save the metadata locally before a snapshot of the new era is uploaded. If a starting node finds an era in the
    // object store that its local snapshot lacks, the node assumes that another instance of the cluster owns the store.
    await saveMetadata()
  } catch (error) {
    // The disk is full, so the next start saves the metadata.
    if (isTransient(error)) return
    throw error
  }
  noteBegun()
}

async function proposeGeneration(deps: NewGenerationDeps, era: number): Promise<void> {
  const { identity, node, propose, pauseRetention, clock } = deps
  const outcome = await untilDecided(clock, async () => {
    // Catch up with the controller first. A node is registered before it has the current metadata, and its own may not
    // show that another node has already begun the generation.
    if (!(await node().catchUp())) throw requestError(node().isOver ? 'CLOSED' : 'TIMED_OUT')
    const { metadata } = node()
    if (era !== sameEra && era <= metadata.era) return done()
    // Every node restored from a backup tries to begin a new generation. Do nothing if another node has already begun
    // it, perhaps hours ago.
    if (identity.newLife === sameEra && hasBegunSince(identity.segmentIdBefore, metadata)) return done()
    const generation = beginGenerationCommand(metadata, Math.max(era, metadata.era), clock.nowMs())
    // Another node may begin the generation during the next wait, and the id must then be the same as that node's.
    const requestId = generationRequestId(generation, metadata)
    // First, so that no partition gets a leader without the pause.
    await pauseRetention()
    return propose(generation, requestId)
  })
  // STALE means that another node has already begun the generation.
  if (!outcome.ok && outcome.error !== 'STALE') throw new TidelogError('REFUSED', outcome.message)
}

/** More producer ids than any node gives out between two reads of its metadata. */
const skippedIds = 1_000_000

export interface SkippingDeps {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly propose: (command: Command) => Promise<Outcome>
}

/**
 * Skips a range of producer ids, and retries until the command's outcome is known. A lost part of the journal may have
 * held the newest allocations. An id must never be given out twice, because the batches of two producers with one id
 * would be mistaken for each other's retries.
 */
export async function skipProducerIds({ nodeId, clock, propose }: SkippingDeps): Promise<void> {
  await untilDecided(clock, () => propose({ do: 'allocateProducerIds', nodeId, count: skippedIds }))
}
