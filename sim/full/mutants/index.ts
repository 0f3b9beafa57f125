/**
 * Planted bugs in code that only the whole-node simulator runs: the layers between the cores and the disk.
 * `sim/single/mutants.ts` describes how bugs are planted.
 */

import type { Edit } from '../../single/mutant.ts'
import { addMutants } from './adds.ts'
import { damageMutants } from './damage.ts'
import { disklessMutants } from './diskless.ts'
import { forwardingMutants } from './forwarding.ts'
import { idlePartitionMutants } from './idle-partitions.ts'
import { joinMutants } from './joins.ts'
import { lateRequestMutants } from './late-requests.ts'
import { leavingMutants } from './leaving.ts'
import { linkMutants } from './links.ts'
import type { NodesMutant } from './mutant.ts'
import { pipelinedLookupMutants } from './pipelined-lookups.ts'
import { queueMutants } from './queues.ts'
import { rackMutants } from './racks.ts'
import { refusedDiskMutants } from './refused-disks.ts'
import { restoreMutants } from './restores.ts'
import { scheduleMutants } from './schedules.ts'
import { schemaMutants } from './schemas.ts'
import { statelessMutants } from './stateless.ts'
import { zoneMutants } from './zones.ts'

const falseHealth = ['healthy, and no node may be lost']
const ownClock: Edit = {
  file: 'src/node/cluster-clock.ts',
  find: 'Math.abs(correctionMs) <= noiseMs ? wallMs : wallMs + Math.round(correctionMs)',
  replace: 'wallMs',
}

export const nodesMutants: readonly NodesMutant[] = [
  ...disklessMutants,
  ...statelessMutants,
  {
    name: 'keeps the files of cache copies at a start',
    scenario: 'nodes-roles',
    seedsMax: 20,
    kinds: ['cache outlives a start'],
    edits: [
      { file: 'src/node/replicas-on-disk.ts', find: 'await removeCacheFiles(found.logManager.io.disk)', replace: '' },
    ],
  },
  ...joinMutants,
  ...refusedDiskMutants,
  ...restoreMutants,
  {
    name: 'a leader acknowledges acks=1 without its replicas',
    scenario: 'nodes-partitions',
    seedsMax: 30,
    edits: [
      { file: 'src/broker/handlers/produce.ts', find: "acks === 1 && settings.flush !== 'relaxed'", replace: 'false' },
    ],
  },
  {
    name: 'a follower acknowledges a batch before it is synced',
    scenario: 'nodes-power-losses',
    seedsMax: 60,
    edits: [
      {
        file: 'src/node/local-replicas.ts',
        find: 'const { cached } = appendToReplica(',
        replace: 'this.writes.skip(write)\n    const { cached } = appendToReplica(',
      },
    ],
  },
  {
    name: 'records that a segment file has uncommitted batches before the file is synced',
    scenario: 'nodes-power-losses',
    seedsMax: 60,
    edits: [
      {
        file: 'src/log/flushing/partition-flush.ts',
        find: 'await this.#log.files.write(replica, replica.batches.lackingOf(run), null)',
        replace: 'this.#log.files.write(replica, replica.batches.lackingOf(run), null).catch(() => {})',
      },
    ],
  },
  {
    name: 'truncated records reappear from the segment file after a crash',
    scenario: 'nodes-truncated-files',
    seedsMax: 30,
    edits: [
      {
        file: 'src/log/crash-recovery/journal-findings.ts',
        find: 'if (found.held !== null && found.held.end > end) found.held =',
        replace: 'if (found.held !== null && found.held.end > end) void',
      },
      {
        file: 'src/log/crash-recovery/recovery.ts',
        find: 'const heldEnd = Math.min(held.end, replica.end ?? held.end)',
        replace: 'const heldEnd = held.end',
      },
    ],
  },
  {
    name: 'compaction also removes the newest record of each key',
    scenario: 'nodes-compaction',
    seedsMax: 10,
    edits: [
      {
        file: 'src/log/compaction/clean-batch.ts',
        find: 'newest.has(offset)',
        replace: 'newest.has(offset + 1)',
      },
    ],
  },
  {
    name: 'a replica without producer state reports no aborted transactions',
    scenario: 'nodes-late-replicas',
    seedsMax: 40,
    // The first edit creates a replica without producer state. The other two make the code trust its seal file and its
    // uploads.
    edits: [
      { file: 'src/chain/sending.ts', find: 'hasAnswered && batches[0]?.base !== writer.base', replace: 'hasAnswered' },
      { file: 'src/log/segments/segment-replica.ts', find: 'if (knowsProducers) return {', replace: 'return {' },
      {
        file: 'src/engine/tiering/segment-object.ts',
        find: 'isRight ? stated : writer.scan.found',
        replace: 'stated ?? { aborted: [], open: [] }',
      },
    ],
  },
  {
    name: 'health counts the replicas of open segments only',
    scenario: 'nodes-replace-disks',
    seedsMax: 20,
    kinds: falseHealth,
    edits: [
      {
        file: 'src/cluster/redundancy.ts',
        find: 'if (!isExpired || isLost(segment, { nodes }))',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'health compares a segment with its original replica count, not with the replication factor',
    scenario: 'nodes-grow',
    seedsMax: 20,
    kinds: falseHealth,
    edits: [
      {
        file: 'src/cluster/redundancy.ts',
        find: 'if (complete >= wanted &&',
        replace: 'if (complete >= segment.replicas.length &&',
      },
    ],
  },
  {
    name: 'a restored node stops where its backup is newer than the metadata',
    scenario: 'nodes-restore-apart',
    seedsMax: 30,
    kinds: ['node failed'],
    edits: [{ file: 'src/chain/record.ts', find: 'if (knowsOtherEnd(local, end) &&', replace: 'if (false &&' }],
  },
  {
    name: 'retention deletes what a restore has brought back',
    scenario: 'nodes-restore',
    seed: 7,
    seedsMax: 5,
    kinds: ['deleted during the pause'],
    edits: [{ file: 'src/engine/partition/retention.ts', find: 'isRetentionPaused() ?', replace: 'false ?' }],
  },
  {
    name: 'a node times transactions out by its own clock',
    scenario: 'nodes-clock-skew',
    seedsMax: 30,
    kinds: ['young transaction aborted'],
    edits: [ownClock],
  },
  {
    name: 'a node deletes records by its own clock',
    scenario: 'nodes-clock-skew',
    seedsMax: 20,
    kinds: ['young record deleted', 'early deletion'],
    edits: [
      ownClock,
      { file: 'src/io/clock.ts', find: 'mayDeleteByAge(clock) ? nowMs : Number.NEGATIVE_INFINITY', replace: 'nowMs' },
    ],
  },
  {
    name: 'a node whose disk was full once never gets replicas again',
    scenario: 'nodes-full-disk',
    seedsMax: 10,
    kinds: ['never healthy'],
    edits: [
      {
        file: 'src/node/leases.ts',
        find: 'const wasFull = !this.#fullDiskBackoff.check(isFull, sentAtMs) && !isFull',
        replace: 'this.was ||= isFull\n    const wasFull = this.was === true && !isFull',
      },
    ],
  },
  {
    name: '`cluster recover` chooses a shorter log',
    scenario: 'nodes-recover',
    seedsMax: 40,
    edits: [
      {
        file: 'src/restore/recover/recovery.ts',
        find: 'newestLog(surveys).nodeId',
        replace: 'surveys.filter(isKnown).toSorted((a, b) => a.lastIndex - b.lastIndex)[0].nodeId',
      },
    ],
  },
  {
    name: '`cluster recover` does not begin a new cluster generation',
    scenario: 'nodes-recover',
    seedsMax: 20,
    edits: [
      {
        file: 'src/cluster/losses.ts',
        find: "beginGeneration(metadata, { do: 'beginLife', from: era, era, skippedIds, leaderEpoch })",
        replace: '{ ok: true, value: 0 }',
      },
    ],
  },
  {
    name: '`cluster recover` seals an open segment as empty, although a survivor has records',
    scenario: 'nodes-recover',
    seedsMax: 10,
    edits: [{ file: 'src/restore/recover/plan.ts', find: 'remnant.nodes.slice(0, 1)', replace: '[]' }],
  },
  {
    name: 'a lost node counts as up under a new controller',
    scenario: 'nodes-recover',
    seedsMax: 60,
    edits: [
      {
        file: 'src/cluster/node-changes.ts',
        find: 'if (isUp && node.diskId === noDisk) return refused(',
        replace: 'if (isUp && node.diskId === noDisk) refused(',
      },
      // The state 'lost' alone would keep work away from the node, so this edit removes it too.
      { file: 'src/cluster/losses.ts', find: "state: 'lost', diskId: noDisk", replace: 'diskId: noDisk' },
    ],
  },
  {
    name: 'a restored node keeps a snapshot that contradicts the leader',
    scenario: 'nodes-restore-apart',
    seedsMax: 30,
    edits: [
      {
        file: 'src/node/raft-driver.ts',
        find: 'if (contradictsCommitted(',
        replace: 'if (false && contradictsCommitted(',
      },
    ],
  },
  {
    name: 'a corrupt replica counts again after a restart, unverified',
    scenario: 'nodes-corruption',
    seedsMax: 20,
    kinds: ['corrupt replica counts'],
    edits: [
      { file: 'src/engine/integrity/integrity.ts', find: 'if (isFromEarlierIncarnation &&', replace: 'if (false &&' },
    ],
  },
  {
    name: 'records that a corrupt replica has lost are not read from the other replicas',
    scenario: 'nodes-corruption',
    seedsMax: 20,
    kinds: ['corruption stays', 'corruption shown'],
    edits: [
      {
        file: 'src/engine/partition/remote-reads.ts',
        find: ': [fromReplicas, fromStore]',
        replace: ': [fromStore]',
      },
    ],
  },
  {
    name: 'open topics keep the defaults that they were opened with',
    scenario: 'nodes-configs',
    seedsMax: 5,
    kinds: ['config change lost'],
    edits: [
      {
        file: 'src/engine/open-topics.ts',
        find: 'this.#followOne(id, hasNewDefaults)',
        replace: 'this.#followOne(id, false)',
      },
    ],
  },
  {
    name: 'the replication throttle has no effect',
    scenario: 'nodes-configs',
    seedsMax: 10,
    kinds: ['throttle ignored'],
    edits: [
      {
        file: 'src/node/replication-throttle.ts',
        find: 'isThrottled && (rate === 0 || this.#allowanceBytes < 0)',
        replace: 'false',
      },
      { file: 'src/node/replication-throttle.ts', find: 'proceed({ ...read, bytesMax })', replace: 'proceed(read)' },
    ],
  },
  ...damageMutants,
  ...rackMutants,
  ...zoneMutants,
  ...forwardingMutants,
  ...leavingMutants,
  ...lateRequestMutants,
  ...pipelinedLookupMutants,
  ...queueMutants,
  ...idlePartitionMutants,
  ...addMutants,
  ...linkMutants,
  ...scheduleMutants,
  ...schemaMutants,
]
