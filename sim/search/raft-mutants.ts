/**
 * Planted bugs of the Raft core, one for each safety rule. Most have occurred in real implementations. Liveness bugs
 * (pre-votes under a one-way partition, a removed leader that keeps leading) are left to the simulator and the recorded
 * scripts.
 */
import type { SearchMutant } from './search-mutant.ts'

export const raftMutants: readonly SearchMutant[] = [
  {
    name: 'votes twice in a term',
    model: 'raft-elections',
    edits: [
      {
        file: 'src/raft/election.ts',
        find: 'return raft.votedFor === candidate.nodeId && raft.votedDisk === candidate.diskId',
        replace: 'return true',
      },
    ],
  },
  {
    name: 'sends its vote before it is durable',
    model: 'raft-elections',
    edits: [
      {
        file: 'src/raft/election.ts',
        find: "sendAfterTerm(context, { type: 'voteReply'",
        replace: "send(context, { type: 'voteReply'",
      },
    ],
  },
  {
    name: 'asks for votes before its own is durable',
    model: 'raft-elections',
    edits: [
      {
        file: 'src/raft/election.ts',
        find: "sendAfterTerm(context, { type: 'vote',",
        replace: "send(context, { type: 'vote',",
      },
    ],
  },
  {
    name: 'forgets to write its vote',
    model: 'raft-elections',
    edits: [
      {
        file: 'src/raft/step-context.ts',
        find: 'raft.term !== writes.hardState.term || raft.votedFor !== writes.hardState.votedFor',
        replace: 'raft.term !== writes.hardState.term',
      },
    ],
  },
  {
    name: 'votes without checking the candidate’s log',
    model: 'raft-two-terms',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: 'return term > ours || (term === ours && index >= lastIndex(log))',
        replace: 'return term >= 0',
      },
    ],
  },
  {
    name: 'votes for a candidate with a shorter log of the same term',
    model: 'raft-replication',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: 'return term > ours || (term === ours && index >= lastIndex(log))',
        replace: 'return term >= ours',
      },
    ],
  },
  {
    name: 'compares logs by their length only when it votes',
    model: 'raft-older-term',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: 'return term > ours || (term === ours && index >= lastIndex(log))',
        replace: 'return index >= lastIndex(log) && term >= 0',
      },
    ],
  },
  {
    name: 'counts votes of another term',
    model: 'raft-elections',
    edits: [
      {
        file: 'src/raft/core.ts',
        find: 'if (message.term < raft.term) return\n',
        replace: '\n',
      },
    ],
  },
  {
    name: 'commits an entry of an older term by counting',
    model: 'raft-older-term',
    edits: [
      {
        file: 'src/raft/replication.ts',
        find: ' || termAt(raft.log, reached) !== raft.term',
        replace: '',
      },
    ],
  },
  {
    name: 'acknowledges entries before they are durable',
    model: 'raft-replication',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: "sendAfterLog(context, { type: 'appendAck', from: context.raft.self, to, term, index })",
        replace:
          "context.effects.push({ do: 'send', message: { type: 'appendAck', from: context.raft.self, to, term, index }, after: null })",
      },
    ],
  },
  {
    name: 'acknowledges entries when the term is durable, not the log',
    model: 'raft-replication',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: "sendAfterLog(context, { type: 'appendAck'",
        replace: "sendAfterTerm(context, { type: 'appendAck'",
      },
    ],
  },
  {
    name: 'a leader counts its own entries before they are durable',
    model: 'raft-replication',
    edits: [
      {
        file: 'src/raft/replication.ts',
        find: 'nodeId === raft.self.nodeId ? raft.log.durable',
        replace: 'nodeId === raft.self.nodeId ? lastIndex(raft.log)',
      },
    ],
  },
  {
    name: 'applies committed entries before they are durable locally',
    model: 'raft-replication',
    edits: [
      {
        file: 'src/raft/step-context.ts',
        find: 'Math.min(raft.commit, raft.log.durable) as LogIndex',
        replace: 'raft.commit',
      },
    ],
  },
  {
    name: 'counts a late write as a sync of the entries that replaced it',
    model: 'raft-replication',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: 'for (const writing of log.writing) if (writing.proves > left) writing.proves = left',
        replace: '',
      },
    ],
  },
  {
    name: 'appends without checking the previous entry',
    model: 'raft-older-term',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: 'if (previousIndex >= raft.commit && !hasEntry(raft.log, previousIndex, previousTerm)) return reject(context, message)',
        replace: 'if (previousIndex > lastIndex(raft.log)) return reject(context, message)',
      },
    ],
  },
  {
    name: 'truncates the log at every append, not only at a conflict',
    model: 'raft-pipeline',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: 'index > raft.commit && !hasEntry(raft.log, index, term)',
        replace: 'index > raft.commit && term > 0',
      },
    ],
  },
  {
    name: 'keeps what its leader does not have',
    model: 'raft-replication',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: '!hasEntry(raft.log, index, term))',
        replace: 'index > lastIndex(raft.log) && term > 0)',
      },
    ],
  },
  {
    name: 'a heartbeat commits entries that the follower has not acknowledged',
    model: 'raft-reads',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: 'Math.min(raft.commit, match) as LogIndex',
        replace: 'raft.commit',
      },
    ],
  },
  {
    name: 'answers a read before an entry of the own term is committed',
    model: 'raft-reads',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: 'if (!hasCommittedInTerm(raft)) return\n',
        replace: '\n',
      },
    ],
  },
  {
    name: 'answers a read by a round that began before it',
    model: 'raft-reads',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: 'read.round = leading.round + 1',
        replace: 'read.round = leading.round',
      },
    ],
  },
  {
    name: 'changes members before an entry of the own term is committed',
    model: 'raft-membership',
    edits: [
      {
        file: 'src/raft/replication.ts',
        find: "if (!hasCommittedInTerm(raft)) return refuse(context, token, 'notReady')",
        replace: '',
      },
    ],
  },
  {
    name: 'changes members while another change is not committed',
    model: 'raft-removal',
    edits: [
      {
        file: 'src/raft/replication.ts',
        find: "if (raft.memberships.at(-1)!.index > raft.commit) return refuse(context, token, 'changePending')",
        replace: '',
      },
    ],
  },
  {
    name: 'keeps a membership change whose entry was truncated',
    model: 'raft-membership',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: 'forgetMemberships(raft, from)\n',
        replace: '\n',
      },
    ],
  },
  {
    name: 'asks learners for votes, and counts them',
    model: 'raft-learner',
    edits: [
      {
        file: 'src/raft/election.ts',
        find: 'membershipOf(raft).filter(seat => seat.role === role && !isSameMember(seat, raft.self))',
        replace: 'membershipOf(raft).filter(seat => !isSameMember(seat, raft.self))',
      },
      {
        file: 'src/raft/membership.ts',
        find: "if (role !== 'voter') continue\n",
        replace: '\n',
      },
    ],
  },
  {
    name: 'counts the entries of learners',
    model: 'raft-growth',
    edits: [
      {
        file: 'src/raft/membership.ts',
        find: "if (seat.role === 'voter') reached.push(reachedBy(seat))",
        replace: 'reached.push(reachedBy(seat))',
      },
    ],
  },
  {
    name: 'accepts a node with a new disk as the same Raft member',
    model: 'raft-wiped-disk',
    edits: [
      {
        file: 'src/raft/membership.ts',
        find: 'return a.nodeId === b.nodeId && a.diskId === b.diskId',
        replace: 'return a.nodeId === b.nodeId',
      },
    ],
  },
  {
    name: 'restores a snapshot before it is durable',
    model: 'raft-snapshots',
    edits: [
      {
        file: 'src/raft/step-context.ts',
        find: 'if (raft.restoring !== null && raft.restoring.write <= write) {',
        replace: 'if (raft.restoring !== null) {',
      },
    ],
  },
  {
    name: 'restores a snapshot without its members',
    model: 'raft-snapshots',
    edits: [
      {
        file: 'src/raft/snapshot-receiver.ts',
        find: '  restartMemberships(raft, snapshot.index, snapshot.membership)\n',
        replace: '',
      },
    ],
  },
  {
    name: 'acknowledges a snapshot before it is durable',
    model: 'raft-snapshots',
    harmless: 'what a snapshot stands for is committed, and on the disks of a majority without this one',
    edits: [
      {
        file: 'src/raft/snapshot-receiver.ts',
        find: '  install(context, { ...chunkless(chunk), data })\n  acknowledge(context, chunk, chunk.index)',
        replace:
          "  install(context, { ...chunkless(chunk), data })\n  const { from: to, term, index } = chunk\n  context.effects.push({ do: 'send', message: { type: 'appendAck', from: raft.self, to, term, index }, after: null })",
      },
    ],
  },
  {
    name: 'considers its log durable although a snapshot has replaced it',
    model: 'raft-snapshots',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: '  log.durable = 0 as LogIndex\n',
        replace: '',
      },
    ],
  },
  {
    name: 'votes in a leadership transfer without checking the log',
    model: 'raft-transfer',
    edits: [
      {
        file: 'src/raft/election.ts',
        find: 'isUpToDate(raft.log, message.lastIndex, message.lastTerm)\n  if (isGranted) {',
        replace:
          '(message.isTransfer || isUpToDate(raft.log, message.lastIndex, message.lastTerm))\n  if (isGranted) {',
      },
    ],
  },
  {
    name: 'a damaged member votes like any other',
    model: 'raft-damaged-disk',
    edits: [
      { file: 'src/raft/damage.ts', find: 'lastTerm(raft.log) <= raft.damagedThrough', replace: 'raft.term < 0' },
    ],
  },
  {
    name: 'a damaged member counts as whole with any entry of its last term',
    model: 'raft-damaged-disk',
    edits: [
      {
        file: 'src/raft/damage.ts',
        find: 'lastTerm(raft.log) <= raft.damagedThrough',
        replace: 'lastTerm(raft.log) < raft.damagedThrough',
      },
    ],
  },
  {
    name: 'a damaged member stays in a term that it may have forgotten',
    model: 'raft-damaged-disk',
    edits: [{ file: 'src/raft/damage.ts', find: '(damage.votesThrough + 1) as Term', replace: 'hardState.term' }],
  },
  {
    name: 'conditional votes count although a voter is missing',
    model: 'raft-damaged-disk',
    edits: [
      {
        file: 'src/raft/damage.ts',
        find: 'voters.every(seat => agrees(raft, seat))',
        replace: 'voters.filter(seat => agrees(raft, seat)).length > 1',
      },
    ],
  },
]

export const raftMutantsInCi: readonly string[] = [
  'votes twice in a term',
  'sends its vote before it is durable',
  'commits an entry of an older term by counting',
  'acknowledges entries before they are durable',
  'answers a read by a round that began before it',
  'changes members before an entry of the own term is committed',
  'restores a snapshot before it is durable',
]
