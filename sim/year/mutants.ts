/** Planted bugs that the simulated year must find. Each takes out something that frees, bounds or restores. */
import type { NodesMutant } from '../full/mutants/mutant.ts'

const season = 'season-standalone'
const cluster = 'season-cluster'
const floods = 'floods-standalone'

const bug = (name: string, scenario: string, says: string, ...edits: [string, string, string][]) => ({
  name,
  scenario,
  says,
  seedsMax: 1,
  edits: edits.map(([file, find, replace]) => ({ file: `src/${file}`, find, replace })),
})

export const yearMutants: readonly NodesMutant[] = [
  bug('idle transactional ids use too much memory', floods, 'too few ids', [
    'coordinator/transactions/shard.ts',
    'stored !== null && expiryMs(transaction) !== null',
    'false',
  ]),
  bug('empty groups use too much memory', floods, 'too few groups', [
    'coordinator/groups/shard.ts',
    'if (!isPackable(group, this.#isLoaded)) return',
    'return',
  ]),
  bug('transactional ids and groups have no limit', floods, 'never refused', [
    'coordinator/state/state-memory.ts',
    'const isFull = bytes >= bytesMax',
    'const isFull = false',
  ]),
  bug('a restart loads expired transactional ids', floods, 'expired transactions', [
    'coordinator/transactions/shard.ts',
    'deletionTimeMs(this.#deps.clock)',
    '0',
  ]),
  bug('a restart keeps expired groups', floods, 'expired groups', [
    'coordinator/groups/shard.ts',
    'deletionTimeMs(this.#deps.clock)',
    '0',
  ]),
  bug('a full tenant is not compacted', floods, 'produce to acme.table', [
    'engine/compaction/compactor.ts',
    'this.#pressure.on(topic, partition)',
    "'none'",
  ]),
  bug('a full tenant may write no tombstones', floods, 'produce to acme.table', [
    'security/tenants.ts',
    'tombstonesFullnessMax = 2.5',
    'tombstonesFullnessMax = 1',
  ]),
  bug('expired producers stay until a roll', season, 'SegmentReplica.producers', [
    'engine/partition/partition.ts',
    'replica.expireProducers(beforeMs)',
    '{}',
  ]),
  bug('a leader remembers every add', season, 'Period.batches', [
    'services/queues/dedup/add-cache.ts',
    'this.#young = new Period()',
    '',
  ]),
  bug(
    'a start reads every metadata snapshot that was ever uploaded',
    season,
    'a start reads',
    ['engine/tiering/metadata-snapshots.ts', 'const keptSnapshots = 3', 'const keptSnapshots = 1e9'],
    [
      'engine/tiering/ownership-check.ts',
      'this.#hooks.onScrubbed(snapshot.scrubbed)',
      'this.#hooks.onScrubbed(snapshot.scrubbed); await Promise.all(snapshots.map(each => readSnapshot(this.#deps, each)))',
    ],
  ),
  bug('small segments of internal topics stay', season, 'segments of __', [
    'coordinator/state/segment-growth.ts',
    'const newSegmentsMax = 24',
    'const newSegmentsMax = 1e9',
  ]),
  bug('small tiered segments are not merged', season, 'segments of slow', [
    'engine/rewriting/merge-policy.ts',
    '!topic.internal && isTieredTopic(topic)',
    'false',
  ]),
  bug('a restore does not read merged objects', season, 'a restored backup lacks', [
    'restore/replacements.ts',
    'extend([], base)',
    '',
  ]),
  bug('the configs of deleted queues stay', season, 'StoredGroupConfigs', [
    'broker/queues/deleted-queues.ts',
    'this.#configs.deletedQueues = this',
    '',
  ]),
  bug('the indexes of unloaded queues stay', season, 'IdIndexes', [
    'services/queues/handles/id-index.ts',
    'else indexes.delete(owner)',
    '',
  ]),
  {
    ...bug('a coordinator misses a short-lived topic', cluster, 'StoredGroupConfigs', [
      'coordinator/groups/deleted-topics.ts',
      'if (topic !== undefined) this.#used.set(topicId, topic.name)',
      '{}',
    ]),
    // The leak is so slow that some seeds stay just below the threshold.
    seedsMax: 3,
  },
]
