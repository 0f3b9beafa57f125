/** Planted bugs in the object store's metadata log, and in restarts from the object store. */

const log = 'src/engine/tiering/metadata-log.ts'
const restoring = 'src/restore/from-store/restoring.ts'

const heartbeat = 'src/objects/heartbeat.ts'
const entry = 'src/restore/stateless/entry.ts'

const pointInTime = 'src/restore/backup/point-in-time.ts'

export const statelessMutants = [
  {
    name: 'a backup copies each journal only as far as its listing shows',
    scenario: 'stateless-backup',
    seedsMax: 10,
    edits: [{ file: pointInTime, find: '=> changedMs < atMs && (parse', replace: '=> (parse' }],
  },
  {
    name: 'a backup treats a trimmed journal as empty',
    scenario: 'stateless-backup',
    seedsMax: 60,
    edits: [{ file: pointInTime, find: 'return isWhole && {', replace: 'return {' }],
  },
  {
    name: 'a restart does not wait until other clusters have stopped writing to the store',
    scenario: 'stateless-old-cluster-wakes',
    seedsMax: 10,
    edits: [{ file: entry, find: 'stored === null || takesOver', replace: 'true' }],
  },
  {
    name: 'a node takes over the store at the next pause of a cluster that it has seen running',
    scenario: 'stateless-old-cluster-wakes',
    seedsMax: 10,
    edits: [{ file: entry, find: "this.#isFenced = pulse === 'running'", replace: '' }],
  },
  {
    name: 'an outage of the store counts as proof that no other cluster writes',
    scenario: 'stateless-stray',
    seedsMax: 20,
    edits: [{ file: heartbeat, find: 'const creditedMsMax = 1500', replace: 'const creditedMsMax = 1e9' }],
  },
  {
    name: 'a put to the metadata log is not followed by a listing of the store',
    scenario: 'stateless-beside-living',
    seedsMax: 10,
    edits: [{ file: log, find: 'if (!(await isCurrent())) return this.close()', replace: '' }],
  },
  {
    name: 'a restart chooses its state before it claims an era',
    scenario: 'stateless-beside-living',
    seedsMax: 20,
    edits: [
      {
        file: restoring,
        find: '  const era = await claimEra(',
        replace:
          '  const early = await newestState(io, clusterId, 1e9, await listMetadata(store, clusterId))\n  const era = await claimEra(',
      },
      { file: restoring, find: '= await newestState(io, clusterId, era, found)', replace: '= early' },
    ],
  },
  {
    name: 'a command counts as stored when Raft has committed it',
    scenario: 'stateless-all-disks',
    seedsMax: 20,
    edits: [
      {
        file: 'src/node/stored-metadata.ts',
        find: 'return applied <= this.through',
        replace: 'return applied <= this.#node.metadata.applied',
      },
    ],
  },
  {
    name: 'objects are deleted when Raft has committed the command that allows it',
    scenario: 'stateless-deletions',
    seedsMax: 20,
    edits: [
      {
        file: 'src/engine/tiering/metadata-snapshots.ts',
        find: ' && this.#deps.node().stored.has(applied)',
        replace: '',
      },
    ],
  },
  {
    name: 'a restart does not apply the metadata log',
    scenario: 'stateless-all-disks',
    seedsMax: 5,
    edits: [{ file: restoring, find: 'await listLogAfter(io.store, clusterId, key)', replace: '[]' }],
  },
]
