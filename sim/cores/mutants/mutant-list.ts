/**
 * The planted bugs that the cluster simulation must find. Some are shared with the exhaustive search; the others need
 * time, load, many nodes or clients. Each edits the source text of one rule of a core, or of two rules where one backs
 * up the other.
 *
 * `seed` found the bug when the list was last checked, and is tried first. Up to `seedsMax` seeds are tried, because a
 * seed produces a different run once the cores change.
 */

import type { Edit } from '../../single/mutant.ts'
import { voterAndBalanceMutants } from './elastic-mutants.ts'
import type { ClusterMutant } from './mutant.ts'
import { roleMutants } from './role-mutants.ts'

const seedsMax = 100

export const clusterMutants: readonly ClusterMutant[] = [
  // ── shared with the exhaustive search
  searched('elections', 'votes twice in a term', 25),
  searched('elections', 'forgets to write its vote', 12),
  searched('elections', 'votes without checking the candidate’s log', 15),
  searched('elections', 'votes for a candidate with a shorter log of the same term', 31),
  searched('storm', 'counts a late write as a sync of the entries that replaced it', 29),
  searched('elections', 'appends without checking the previous entry', 36),
  searched('elections', 'a heartbeat commits entries that the follower has not acknowledged', 101),
  searched('elections', 'answers a read before an entry of the own term is committed', 21),
  searched('elections', 'counts the entries of learners', 60),
  searched('elections', 'accepts a node with a new disk as the same Raft member', 5),
  searched('close', 'sends its vote before it is durable', 4),
  searched('close', 'asks for votes before its own is durable', 4),
  searched('close', 'acknowledges entries before they are durable', 2),
  searched('close', 'acknowledges entries when the term is durable, not the log', 4),
  searched('close', 'applies committed entries before they are durable locally', 23),
  searched('close', 'truncates the log at every append, not only at a conflict', 9),
  searched('close', 'keeps what its leader does not have', 30),
  searched('close', 'acknowledges a snapshot before it is durable', 4),
  searched('close', 'acknowledges while its own seal is in flight', 8),
  searched('close', 'goes on acknowledging after an unknown outcome', 51),
  searched('close', 'answers a fence before it is durable', 5),
  searched('close', 'seals without copying the tail', 11),
  searched('close', 'acknowledges before the sync', 2),
  searched('close', 'commits with fewer copies than the quorum', 4),
  searched('close', 'accepts an append that leaves an offset gap', 4),
  searched('close', 'lets readers see what is not committed', 2),
  searched('rivals', 'recovers with a fence quorum that is one short', 17),
  searched('rivals', 'a recovery ends the segment at the shortest replica that responds', 16),
  searched('zombie-with-one-replica', 'reads the end before the fence, which omits writes in flight', 8),
  searched('zombie-with-one-replica', 'takes appends of an epoch below its fence', 8),
  searched(
    'dirty-replica-does-not-count',
    'a recovery trusts a replica that may have lost records (flush: relaxed)',
    4,
  ),
  searched('wiped-between-fence-and-seal', 'a recovery trusts a replica whose disk was wiped', 4),
  // ── appends and commits
  planted('storm', 'keeps batches whose buffers are reused', 1, [
    chain('state.ts', "'batches' in message ? withoutBytes(chain, message) : message", 'message'),
  ]),
  planted('close', 'acknowledges alone before its own disk has the batch', 5, [
    chain('writer.ts', ': ownReplica(context.chain, writer).durableEnd', ': ownReplica(context.chain, writer).end'),
  ]),
  planted('close', 'goes on acknowledging alone without a lease', 5, [
    chain(
      'writer.ts',
      "if ((acks !== 'all' || writer.isLeaseBound) && !hasLease(chain))",
      'if (writer.isLeaseBound && !hasLease(chain))',
    ),
    chain('writer.ts', 'const mayRespond = hasLease(context.chain)', 'const mayRespond = context.chain.nowMs >= 0'),
  ]),
  planted('idle-writer-sleeps-past-lease', 'an idle node trusts the time of its last tick', 1, [
    {
      file: 'src/node/chain-driver.ts',
      find: "if (event.type !== 'tick') this.#tickIfTimeIsStale(this.#chain)",
      replace: '',
    },
  ]),
  planted('close', 'loses the producer state when it resumes after a restart', 30, [
    chain('resume.ts', 'local.producers = byProducerId(producers)', 'local.producers = byProducerId([])'),
  ]),
  planted('close', 'resumes a segment with several replicas after a restart', 22, [
    meta('chain-changes.ts', "segment?.state !== 'open' || segment.replicas.length !== 1", "segment?.state !== 'open'"),
    chain('resume.ts', 'open.replicas.length > 1 || chain', 'chain'),
  ]),
  planted('close', 'begins to write before it has loaded the producer state', 194, [
    chain(
      'local-replicas.ts',
      'return proposed?.end === end ? proposed : storage.summary(id, end)',
      'return storage.summary(id, end)',
    ),
  ]),
  planted('close', 'stores a retry again', 3, [
    chain(
      'writer.ts',
      "if (verdict?.kind === 'duplicate') {",
      "if (verdict?.kind === 'duplicate' && batch.records < 0) {",
    ),
  ]),
  planted('close', 'forgets batches that wait for commits', 2, [
    chain('writer.ts', '  trimEntries(writer)\n  resumeProduces(context, writer)\n', '  trimEntries(writer)\n'),
    chain('core.ts', 'if (chain.heldBytes > 0) for', 'if (chain.heldBytes < 0) for'),
  ]),
  planted('close', 'acknowledges a retry before the original batch is committed', 11, [
    chain('writer.ts', 'const isDone = end <= writer.commit ||', 'const isDone = end <= writer.next ||'),
  ]),
  planted('close', 'refuses a producer that it should know: a roll loses its state', 7, [
    chain(
      'resume.ts',
      'const known = local === undefined ? null : producersAtEnd(context, local)',
      'const known = local === undefined ? [] : []',
    ),
  ]),
  planted('close', 'keeps the producer state of truncated batches', 12, [
    chain('local-replicas.ts', 'while (local.undo.length > 0 && local.undo.at(-1)!.end > end) takeBack(local)', ''),
  ]),
  planted('silent-replica', 'commits only what every replica has', 3, [
    chain('writer.ts', 'if (count >= ackQuorum) best', 'if (count >= replicas.length) best'),
  ]),
  planted('close', 'does not tell replicas what is committed', 4, [
    chain('writer.ts', '  if (!hasNoRemoteReplicas(writer)) chain.unpublished.add(writer.segment)\n', ''),
    chain(
      'writer.ts',
      'if (writer.commit > writer.base && from.nodeId',
      'if (writer.commit < writer.base && from.nodeId',
    ),
  ]),
  planted('close', 'lets followers serve uncommitted records', 4, [
    chain(
      'publication.ts',
      '  const { segment, epoch, commit } = writer\n',
      '  const { segment, epoch, next: commit } = writer\n',
    ),
  ]),
  planted('close', 'shows what was cut off by a seal', 7, [
    chain('local-replicas.ts', '  if (local.end > end) truncate(context, local, end)\n', ''),
  ]),
  planted('close', 'counts a restarted writer as the writer that it was', 4, [
    chain('record.ts', ' && open.writerIncarnation === incarnation', ''),
    chain('record.ts', '!isMine || chain.segments.has(open.id)', '!isMine'),
  ]),
  // ── rolls
  planted('close', 'seals with copies that have not answered', 15, [
    chain('roll.ts', "state !== 'unfit' && durableEnd >= end", "state !== 'unfit' && durableEnd >= 0"),
  ]),
  planted('close', 'drops the batches that a roll carries into the next segment', 17, [
    chain(
      'roll.ts',
      '  if (carried !== null) takeOver(context, writer, carried)\n',
      '  if (carried !== null && carried.entries.length < 0) takeOver(context, writer, carried)\n',
    ),
  ]),
  planted('close', 'abandons a roll whose outcome is unknown', 5, [
    chain(
      'roll.ts',
      'if (roll?.proposal != null) proposeAgain(context, roll.proposal)\n',
      'if (roll?.proposal != null) writer.place = null\n',
    ),
  ]),
  // ── recoveries
  planted('close', 'forgets its fences', 4, [
    chain(
      'replica.ts',
      "write(context, { kind: 'fence', segment: local.id, epoch })",
      "write(context, { kind: 'fence', segment: local.id, epoch: 0 })",
    ),
  ]),
  planted('rivals', 'gives a recovery no epoch of its own', 17, [
    meta(
      'chain-changes.ts',
      'const recoveryEpoch = partition.nextEpoch + 1',
      'const recoveryEpoch = partition.nextEpoch',
    ),
  ]),
  planted('close', 'acknowledges a recovery’s records before they are durable', 11, [
    chain('replica.ts', 'const reached = isGap ? end : syncedEnd', 'const reached = end'),
    chain(
      'replica.ts',
      "else if (taken === 'held') sendRecoveryAck(context, local, false)",
      "else if (typeof taken === 'string') sendRecoveryAck(context, local, false)",
    ),
  ]),
  // ── replicas of sealed segments
  planted('rivals', 'counts a copy before it is durable', 105, [
    chain(
      'repair.ts',
      'else if (local.isSealDurable) tell(context, repair)',
      'else if (local.sealedEnd !== null) tell(context, repair)',
    ),
    chain(
      'repair.ts',
      'else if (local.sealedEnd === null && local.durableEnd >= segment.end!) finishCopy',
      'else if (local.sealedEnd === null) finishCopy',
    ),
  ]),
  planted('close', 'never copies what lacks copies', 11, [
    meta('control/repair.ts', 'for (const { need, able } of needs) copy(repairs, settings, round, need, able)', ''),
  ]),
  planted('sent-elsewhere', 'leaves sealed segments where they are when a partition is sent elsewhere', 1, [
    meta('control/repair.ts', 'staying.length < wanted || targets.length > 0', 'staying.length < wanted'),
  ]),
  planted('sent-elsewhere', 'gives up copies before the new ones are complete', 1, [
    meta('control/repair.ts', 'staying.length < wanted || targets.length > 0', 'staying.length < wanted'),
    meta(
      'control/repair.ts',
      'sources.length >= wanted && segment.replicas.length > wanted',
      'record.assignment.some(id => !sources.includes(id))',
    ),
    meta(
      'control/repair.ts',
      'if (holders.filter(nodeId => nodeId !== least.nodeId).length < record.config.replicas) return false',
      '',
    ),
    meta(
      'chain-changes.ts',
      "if (isLess && left < partition.config.replicas) return refused('INVALID', 'it is no more than the topic wants')",
      '',
    ),
  ]),
  planted('rivals', 'deletes every replica that the metadata does not list', 42, [
    chain(
      'record.ts',
      '  if (local.isCache || isReplacedEmpty(local, record) || wasRewritten(local, record)) {\n    dropReplica',
      '  if (record.version >= 0) {\n    dropReplica',
    ),
  ]),
  planted('close', 'deletes a segment that contains the log start offset', 3, [
    meta('chain-changes.ts', 'segment.end <= logStartOffset', 'segment.base < logStartOffset'),
  ]),
  // ── tiered storage
  planted('archived', 'deletes the replicas of a partly uploaded segment', 1, [
    meta(
      'uploaded-segments.ts',
      "  if (!isUploaded(segment)) return refused('INVALID', 'the archive does not have all of it')\n",
      '',
    ),
  ]),
  planted('archived', 'lets the uploaded part of a segment shrink', 1, [
    meta(
      'uploaded-segments.ts',
      "  if (reached < uploadedEnd(segment)) return refused('INVALID', 'what is archived stays so')\n",
      '',
    ),
  ]),
  planted('archived', 'deletes objects that the metadata still lists', 1, [
    meta('uploaded-segments.ts', 'for (const kept of objectsOf(id, now)) lost.delete(kept)', '{}'),
  ]),
  planted('archived', 'keeps local replicas that tiering has released', 1, [
    chain(
      'removal.ts',
      '(segment.complete ?? []).length > 0 || needsNoReplica(segment)',
      '(segment.complete ?? []).length > 0',
    ),
  ]),
  // ── partition metadata
  planted('close', 'gives the next segment the epoch of the one before', 2, [
    meta(
      'chain-changes.ts',
      'const writeEpoch = partition.nextEpoch + 1',
      'const writeEpoch = Math.max(1, partition.nextEpoch)',
    ),
  ]),
  planted('close', 'keeps the leader epoch over a recovery', 4, [
    meta(
      'chain-changes.ts',
      'sealReason },\n      leaderEpoch: nextLeaderEpoch(partition)',
      'sealReason },\n      leaderEpoch: partition.leaderEpoch',
    ),
  ]),
  planted('close', 'begins a segment one behind where the last one ends', 2, [
    meta(
      'chain-changes.ts',
      '{ base: sealed.end as Offset, leaderEpoch, next }',
      '{ base: (sealed.end! + 1) as Offset, leaderEpoch, next }',
    ),
  ]),
  planted('close', 'keeps the version of a record that it changes', 2, [
    meta('chain-changes.ts', 'version: partition.version + 1', 'version: partition.version'),
  ]),
  planted('close', 'does not remember outcomes', 9, [
    meta(
      'metadata.ts',
      '    const before = this.outcomes.get(requestId)\n    if (before !== undefined) return before\n',
      '',
    ),
  ]),
  planted('close', 'a snapshot omits the outcomes of metadata commands', 7, [
    meta('snapshot.ts', '  for (const row of state.outcomes) metadata.putOutcome(row.requestId, toOutcome(row))\n', ''),
  ]),
  planted('close', 'applies metadata commands with the local clock', 3, [
    meta('chain-changes.ts', 'createdAtMs: nowMs,', 'createdAtMs: nowMs + Math.floor(Math.random() * 3),'),
  ]),
  // ── leases and controller orders
  planted('clocks-drift-within-bound', 'ends a lease as early as its holder may', 3, [
    meta(
      'control/liveness.ts',
      'return (sessionMs * (1 + driftMax)) / (1 - driftMax)',
      'return sessionMs * (1 - driftMax)',
    ),
  ]),
  planted('cut-off-with-the-raft-leader', 'a leader without a majority grants whole leases', 3, [
    { file: 'src/node/leases.ts', find: 'sentAtMs - this.#ports.unconfirmedMs()', replace: 'sentAtMs' },
  ]),
  planted('slow-processors', 'does not wait out a long lease', 1, [
    { file: 'src/node/leases.ts', find: 'grantedMs(liveness, waitMs)', replace: 'grantedMs(liveness, waitMs / 2)' },
  ]),
  planted('slow-processors', 'never grants a longer lease', 1, [
    { file: 'src/node/leases.ts', find: 'const isNeeded = factor > 1', replace: 'const isNeeded = false' },
  ]),
  planted('all-stall', 'never lengthens its timeouts', 1, [
    { file: 'src/node/settings.ts', find: 'slowdown: { min: 1, max: 8 },', replace: '' },
  ]),
  planted('one-thin-link', 'lets a sick node lead', 1, [
    meta('control/balancer.ts', 'isSick(writer) && hasOthers', 'false'),
  ]),
  planted('two-zones', 'hands over to a node that cannot reach the producer state', 5, [
    meta('control/placement.ts', 'if (cut.length === 0) return false', 'if (cut.length >= 0) return false'),
  ]),
  planted('quiet-hand-overs', 'a new leader takes everybody for dead', 21, [
    meta(
      'control/liveness.ts',
      '  const untilMs = nowMs + grantedMs(grantor.settings)\n  for (const nodeId of nodes) {',
      '  const untilMs = nowMs\n  for (const nodeId of nodes) {',
    ),
  ]),
  planted('node-down-for-long', 'never considers a node dead', 57, [
    meta(
      'control/liveness.ts',
      'if (node.isExpired || node.untilMs > nowMs) continue',
      'if (node.untilMs > 0) continue',
    ),
  ]),
  planted('rivals', 'forgets a recovery that nobody completes', 17, [
    meta(
      'control/controller.ts',
      "if (segment.state === 'sealing' || !isLive(segment.writer)) return true",
      'if (!isLive(segment.writer)) return true',
    ),
  ]),
  planted('close', 'leaves a segment to a writer that has started again', 7, [
    meta(
      'control/controller.ts',
      'if (metadata.nodes.get(segment.writer)?.incarnation !== segment.writerIncarnation) return true',
      '',
    ),
  ]),
  planted('close', 'never grows back', 16, [
    meta(
      'control/controller.ts',
      'if (!(isFuller || !isShort || isElsewhere || hasLostNode(round, segment) || mayGetRoom(round, segment, config)))',
      'if (round.nowMs > 0)',
    ),
  ]),
  planted('node-down-for-long', 'places copies on nodes that are gone', 3, [
    meta('control/placement.ts', 'if (!isLive(nodeId) || avoid.includes(nodeId)) continue', ''),
  ]),
  planted('rivals', 'opens a segment with fewer replicas than min.insync.replicas', 48, [
    meta(
      'control/placement.ts',
      'if (replicaCount < config.minInsync || replicaCount === 0 ||',
      'if (replicaCount === 0 ||',
    ),
    meta(
      'eligibility.ts',
      'if (replicaCount < config.minInsync) return refused(',
      'if (replicaCount < 1) return refused(',
    ),
    chain(
      'segment.ts',
      'return Math.max(minInsync, Math.floor(replicas / 2) + 1)',
      'return Math.floor(replicas / 2) + 1',
    ),
  ]),
  planted('rivals', 'counts an acknowledgement quorum of half the copies', 4, [
    chain(
      'segment.ts',
      'return Math.max(minInsync, Math.floor(replicas / 2) + 1)',
      'return Math.max(1, Math.floor(replicas / 2))',
    ),
  ]),
  // ── load
  planted('lagging-replica-sets-the-pace', 'does not wait for a lagging follower', 1, [
    chain('backpressure.ts', ' && !waitsForReplica(view.chain, writer)', ''),
  ]),
  planted('stalled-replica-sets-no-pace', 'waits for a replica that has stalled', 1, [
    chain('backpressure.ts', 'setsPace && !isDue(chain, progress.progressMs, chain.settings.lagWaitMs)', 'setsPace'),
  ]),
  planted('segments-end-at-their-limit', 'appends to a segment that is full', 1, [
    chain('backpressure.ts', 'if (!isShort && isFullFor(writer, batch.bytes, batch.limits)) return false', ''),
  ]),
  planted('segments-end-at-their-limit', 'seals a full segment before all of it is committed', 1, [
    chain('roll.ts', 'chain.self.nodeId && !writer.isFull', 'chain.self.nodeId'),
  ]),
  planted('follower-cut-from-the-writer', 'picks an unreachable node as a replica', 1, [
    {
      file: 'src/node/next-segment.ts',
      find: 'unreachable.has(nodeId)',
      replace: 'unreachable.has(nodeId) && false',
    },
  ]),
  // ── Raft
  planted('half-connected-member', 'campaigns without asking first in a pre-vote, and gets votes', 3, [
    raft(
      'core.ts',
      'else if (raft.electionElapsed >= raft.electionTimeout) onElectionTimeout(context)',
      'else if (raft.electionElapsed >= raft.electionTimeout && mayCampaign(raft)) campaign(context, false)',
    ),
    raft('election.ts', 'if (hearsLeader(raft) && !message.isTransfer) return', ''),
  ]),
  planted('deaf-leader', 'goes on leading without a majority', 4, [
    raft('core.ts', 'if (!isQuorumActive(raft)) return becomeFollower(context, raft.term, null)', ''),
  ]),
  planted('close', 'ignores the Raft snapshot after a restart', 2, [
    raft('core.ts', 'handedOut: snapshotIndex,', 'handedOut: 0 as LogIndex,'),
  ]),
  ...roleMutants,
  ...voterAndBalanceMutants,
]

function planted(scenario: string, name: string, seed: number, edits: readonly Edit[]): ClusterMutant {
  return { name, scenario, seed, seedsMax, edits }
}

/** Refers by name to a planted bug of the exhaustive search (sim/search). */
function searched(scenario: string, name: string, seed: number): ClusterMutant {
  return { name, scenario, seed, seedsMax, edits: null }
}

function chain(file: string, find: string, replace: string): Edit {
  return { file: `src/chain/${file}`, find, replace }
}

function meta(file: string, find: string, replace: string): Edit {
  return { file: `src/cluster/${file}`, find, replace }
}

function raft(file: string, find: string, replace: string): Edit {
  return { file: `src/raft/${file}`, find, replace }
}
