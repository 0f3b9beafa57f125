/**
 * Planted bugs of the chain core, one for each rule that protects acknowledged records, and some that only hang. Rules
 * that depend on time, such as the lease behind acks=1, are left to the simulator.
 */

import type { Edit } from '../single/mutant.ts'
import type { SearchMutant } from './search-mutant.ts'

export const chainMutants: readonly SearchMutant[] = [
  {
    name: 'recovers with a fence quorum that is one short',
    model: 'chain-zombie',
    edits: [
      edit(
        'segment.ts',
        'segment.replicas.length - segment.ackQuorum + 1',
        'segment.replicas.length - segment.ackQuorum',
      ),
    ],
  },
  {
    name: 'acknowledges while its own seal is in flight',
    model: 'chain-zombie',
    edits: [
      edit('writer.ts', '  if (isFrozen(writer)) return\n  if (writer.isLeaseBound', '  if (writer.isLeaseBound'),
    ],
  },
  {
    name: 'goes on acknowledging after an unknown outcome',
    model: 'chain-unknown',
    edits: [
      edit(
        'roll.ts',
        "  if (outcome.kind !== 'refused') return\n",
        "  if (outcome.kind === 'unknown') writer.phase = 'writing'\n  if (outcome.kind !== 'refused') return\n",
      ),
    ],
  },
  {
    name: 'reads the end before the fence, which omits writes in flight',
    model: 'chain-journals',
    edits: [edit('replica.ts', 'to, epoch, end: local.end })', 'to, epoch, end: local.durableEnd })')],
  },
  {
    name: 'takes appends of an epoch below its fence',
    model: 'chain-zombie',
    edits: [edit('replica.ts', 'if (message.epoch < local.fenceEpoch) {', 'if (message.epoch < 0) {')],
  },
  {
    name: 'answers a fence before it is durable',
    model: 'chain-crash',
    edits: unsyncedFence(),
  },
  {
    name: 'forgets its fence in a crash',
    model: 'chain-crash',
    edits: [
      edit(
        'replica.ts',
        "write(context, { kind: 'fence', segment: local.id, epoch })",
        "write(context, { kind: 'fence', segment: local.id, epoch: local.durableFence })",
      ),
    ],
  },
  {
    name: 'answers a fence before it is durable (flush: relaxed)',
    model: 'chain-relaxed',
    edits: unsyncedFence(),
  },
  {
    name: 'seals without copying the tail',
    model: 'chain-zombie',
    edits: [edit('segment-recovery.ts', '=> durableEnd >= end && !isUnfit)', '=> durableEnd >= 0 && !isUnfit)')],
  },
  {
    name: 'a recovery ends the segment at the shortest replica that responds',
    model: 'chain-zombie',
    edits: [
      edit(
        'segment-recovery.ts',
        'counted.reduce<number>((end, reply) => Math.max(end, reply.end), base)',
        'Math.min(...counted.map(reply => reply.end))',
      ),
    ],
  },
  {
    name: 'a recovery trusts a replica that may have lost records (flush: relaxed)',
    model: 'chain-relaxed',
    edits: [edit('segment-recovery.ts', 'vouches(recovery, message.standing) && recorded', 'recorded')],
  },
  {
    name: 'a recovery trusts a replica whose disk was wiped',
    model: 'chain-wipe',
    edits: [
      edit(
        'segment-recovery.ts',
        'vouches(recovery, message.standing) && recorded.diskId === from.diskId',
        'message.end >= 0',
      ),
    ],
  },
  {
    name: 'acknowledges before the sync',
    model: 'chain-journals',
    edits: [
      edit('replica.ts', '  local.end = batch.end\n', '  local.end = batch.end\n  local.durableEnd = batch.end\n'),
      edit(
        'replica.ts',
        "else if (taken === 'held' && (batches.length > 0 || message.batches.length === 0)) sendAck",
        "else if (typeof taken === 'string') sendAck",
      ),
    ],
  },
  {
    name: 'commits with fewer copies than the quorum',
    model: 'chain-zombie',
    edits: [edit('writer.ts', 'if (count >= ackQuorum) best', 'if (count >= ackQuorum - 1) best')],
  },
  {
    name: 'accepts an append that leaves an offset gap',
    model: 'chain-zombie',
    edits: [
      edit('replica.ts', 'if (batch.base === local.end) {', 'if (batch.base >= local.end) {'),
      edit(
        'replica.ts',
        "  if (batches.length > 0 && batches[0]!.base !== segmentBase) {\n    send(context, from.nodeId, 'data'",
        "  if (batches.length > 2) {\n    send(context, from.nodeId, 'data'",
      ),
    ],
  },
  {
    name: 'lets readers see what is not committed',
    model: 'chain-readers',
    edits: [edit('replica.ts', 'return Math.min(local.end, local.commit) as Offset', 'return local.end')],
  },
  {
    name: 'resumes writing after a restart with its old epoch',
    model: 'chain-resume',
    edits: [change('writeEpoch: nextEpoch }', 'writeEpoch: segment.writeEpoch }')],
  },
  {
    name: 'lets a leader seal a segment that is being recovered',
    model: 'chain-zombie',
    edits: [change("if (segment.state !== 'open') return refused('STALE', 'the segment is being recovered')", '')],
  },
  {
    name: 'completes a recovery that is not the latest',
    model: 'chain-recoverers',
    harmless:
      'each recovery has its own fence quorum and its own copies of the tail, so either end covers every commit; the check keeps the record readable, and the rule about restarted nodes simple',
    edits: [change('if (segment.recoveryEpoch !== change.epoch)', 'if (segment.recoveryEpoch === null)')],
  },
  {
    name: 'hangs: does not finish a roll once all records are committed',
    model: 'chain-drain',
    edits: [
      edit(
        'roll.ts',
        'return !(writer.isFull && isCompleting(chain, writer))',
        'return writer.phase !== "draining" || writer.commit === writer.base',
      ),
    ],
  },
  {
    name: 'hangs: a recoverer never copies the tail',
    model: 'chain-wipe',
    edits: [
      edit('segment-recovery.ts', 'target.durableEnd < recovery.end && !target.isUnfit', 'false && !target.isUnfit'),
    ],
  },
  {
    name: 'hangs: the next leader never gets the producer state',
    model: 'chain-resume',
    edits: [edit('roll.ts', 'writer.before !== segment || end !== writer.base) return', 'end === writer.base) return')],
  },
  {
    name: 'hangs: committed records do not become readable',
    model: 'chain-two-nodes',
    edits: [
      edit('queries.ts', "if (offset < end) return { kind: 'here'", "if (offset + 1 < end) return { kind: 'here'"),
    ],
  },
  {
    name: 'a recovery ends at the highest offset that may be committed, not at the longest replica',
    model: 'chain-zombie',
    harmless: 'whatever is committed is below; the longest copy is chosen because it keeps more of what was not',
    edits: [
      edit(
        'segment-recovery.ts',
        'counted.reduce<number>((end, reply) => Math.max(end, reply.end), base)',
        '(counted.map(reply => reply.end).sort((a, b) => b - a)[recovery.ackQuorum - (replicas.length - counted.length) - 1] ?? base)',
      ),
    ],
  },
]

/** The planted bugs that CI runs: one of each kind, all found quickly. */
export const chainMutantsInCi: readonly string[] = [
  'recovers with a fence quorum that is one short',
  'acknowledges while its own seal is in flight',
  'goes on acknowledging after an unknown outcome',
  'seals without copying the tail',
  'acknowledges before the sync',
  'lets readers see what is not committed',
  'hangs: a recoverer never copies the tail',
]

function unsyncedFence(): readonly Edit[] {
  return [
    edit(
      'replica.ts',
      '    raiseFence(context, local, epoch, from.nodeId)\n',
      '    raiseFence(context, local, epoch, null)\n    local.durableFence = epoch\n    sendFenceReply(context, local, from.nodeId, epoch, local.end)\n',
    ),
  ]
}

function edit(file: string, find: string, replace: string): Edit {
  return { file: `src/chain/${file}`, find, replace }
}

/** An edit to the state transitions of the partition's metadata record. */
function change(find: string, replace: string): Edit {
  return { file: 'src/cluster/chain-changes.ts', find, replace }
}
