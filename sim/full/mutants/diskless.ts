/** Planted bugs for topics with `tidelog.flush=store`. */
import type { Edit } from '../../single/mutant.ts'

const writer = 'src/engine/diskless/journal-writer.ts'
const gatherer = 'src/engine/diskless/gatherer.ts'
const reach = 'src/engine/diskless/store-reachability.ts'
const changes = 'src/cluster/diskless-journal-changes.ts'

const planted = (scenario: string, name: string, ...edits: Edit[]) => ({
  name,
  scenario: `nodes-stored-${scenario}`,
  seedsMax: 20,
  edits,
})

const ofVolumes = [
  {
    name: 'treats a folder without its volume id as an empty journal',
    scenario: 'nodes-volumes',
    edits: [
      {
        file: 'src/engine/diskless/diskless.ts',
        find: 'this.#volume?.storeOf(store) ?? null',
        replace: 'this.#volume?.storeOf(store) ?? deps.urgentStore',
      },
    ],
  },
  {
    name: 'acknowledges before the volume has synced',
    scenario: 'nodes-volumes',
    edits: [
      {
        file: 'src/engine/diskless/journal-volume.ts',
        find: 'lifetime.within(() => store.put(...request))',
        replace: "Promise.race([store.put(...request), lifetime.sleep(1).then(() => 'stored' as const)])",
      },
    ],
  },
  {
    name: 'leaves its journal on the volume at a graceful stop',
    seed: 68,
    scenario: 'nodes-volumes',
    edits: [{ file: 'src/engine/diskless/diskless.ts', find: 'this.#isLeaving = true', replace: '' }],
  },
  {
    name: 'acknowledges writes to a journal’s new location before the move is stored',
    scenario: 'stateless-volumes',
    edits: [{ file: writer, find: 'await whenStored(this.#deps)', replace: '' }],
  },
  {
    name: 'restores a partition without its journal on a volume',
    scenario: 'stateless-volumes',
    edits: [
      { file: 'src/restore/from-store/taking-in.ts', find: 'return keptForTakeover(partition)', replace: 'void 0' },
    ],
  },
].map(mutant => ({ ...mutant, seedsMax: 30 }))

export const disklessMutants = [
  ...ofVolumes,
  planted('frozen', 'takes a journal over without a seal', {
    file: 'src/objects/diskless/sealing.ts',
    find: "(await store.put(keyOf(number), body, crc32c, true)) === 'stored'",
    replace: '(await sizeOf(store, keyOf(number))) === null',
  }),
  planted('frozen', 'overwrites the seal of its journal', {
    file: writer,
    find: 'store.put(key, body, crc32c, true)',
    replace: 'store.put(key, body, crc32c, false)',
  }),
  planted('frozen', 'deletes the seal with the rest of a journal', {
    file: 'src/engine/tiering/cleaner.ts',
    find: '.filter(entry => !isSeal(entry))',
    replace: '',
  }),
  planted('frozen', 'acknowledges journal objects out of order', {
    file: 'src/objects/diskless/queue.ts',
    find: 'if (sent !== undefined) sent.isStored = true',
    replace: 'for (const one of this.#sent) if (one.object.number <= number) one.isStored = true',
  }),
  planted('reach', 'trusts a store that has fenced before this start', {
    file: 'src/engine/diskless/store-check.ts',
    find: 'return this.#hasCluster && this.#isFencing',
    replace: 'return this.#hasCluster',
  }),
  planted('reach', 'waits for a request whose connection was dropped', {
    file: 'src/objects/hedged-requests.ts',
    find: 'attempt(other)',
    replace: '',
  }),
  planted('reach', 'closes its journal though no other node reaches the store', {
    file: reach,
    find: '? id : Promise.reject()',
    replace: '? id : id',
  }),
  planted('reach', 'stays the controller without the store', {
    file: reach,
    find: 'if (voter !== null) node().transferLead(voter)',
    replace: '',
  }),
  planted('wiped', 'acknowledges before the entry that opened the segment is stored', {
    file: writer,
    find: '.stored.when(openedAt,',
    replace: '.stored.when(0,',
  }),
  planted('wiped', 'deletes trimmed objects as soon as Raft has committed the trim', {
    file: gatherer,
    find: 'await whenStored(this.#deps)',
    replace: '',
  }),
  planted('takeovers', 'takes in only the open segments of a journal', {
    file: 'src/cluster/holdings.ts',
    find: '=> isInDisklessJournal(segment))',
    replace: '=> segment.end === null)',
  }),
  planted('wiped', 'forgets the producers in a takeover', {
    file: 'src/engine/tiering/tiering.ts',
    find: 'return producersAtEnd(archive.reverse(),',
    replace: 'return producersAtEnd([],',
  }),
  planted(
    'late-trims',
    'keeps trimming a closed journal',
    { file: changes, find: "if (journal?.state !== 'open') return refused(", replace: 'if (!journal) return refused(' },
    { file: gatherer, find: "if (record()?.state !== 'open') throw", replace: 'if (!record()) throw' },
  ),
  // A start deletes the files of cache copies. This bug therefore trusts what remains: the metadata that names them,
  // and their open journal.
  planted(
    'restarts',
    'trusts its cache copies after a start',
    { file: 'src/cluster/chain-changes.ts', find: '  if (isDiskless(segment)) return partition\n', replace: '' },
    { file: 'src/chain/resume.ts', find: ' || isDiskless(open)) return\n', replace: ') return\n' },
    { file: changes, find: 'node?.isUp === true && node.incarnation === incarnation', replace: 'node?.isUp === true' },
  ),
  planted('wiped', 'condemns shared objects that ranges lie in', {
    file: changes,
    find: 'if (journals.isUsed(id)) continue',
    replace: '',
  }),
  planted('rewrites', 'drops the aborted transactions in a merge', {
    file: 'src/engine/rewriting/rewrite.ts',
    find: 'const transactions = stated ?? writer.scan.found',
    replace: 'const transactions = { aborted: [], open: [] }',
  }),
  {
    name: 'drops the aborted transactions from the seal file of merged replicas',
    scenario: 'nodes-tiered-merges',
    seed: 22,
    seedsMax: 20,
    edits: [
      {
        file: 'src/engine/compaction/replicated-merges.ts',
        find: 'seals.flatMap(({ aborted }) => aborted)',
        replace: '[]',
      },
    ],
  },
  planted('rewrites-wiped', 'deletes a replaced object before its replacement is in the stored metadata', {
    file: 'src/engine/tiering/cleaner.ts',
    find: ' && this.#snapshots.hasCommands(applied)',
    replace: '',
  }),
]
