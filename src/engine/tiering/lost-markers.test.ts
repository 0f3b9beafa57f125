import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { ropeOf } from '../../base/rope.ts'
import { isUploaded } from '../../chain/segment.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import type { EndedTransaction } from '../../objects/holes.ts'
import { clustersIn } from '../../objects/metadata-folder.ts'
import { restoreDisk } from '../../restore/from-store/restoring.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { TransactionMarker } from '../api/storage.ts'
import { MemoryStore, startTiered, type TieredNode } from './testing/tiering.ts'

type Step = (node: TieredNode) => Promise<void>

interface Story {
  /** Each has a transaction open where the first lost segment begins: that of the first begins at offset 0, and so on. */
  readonly producers: readonly number[]
  /** What happened in each lost segment. */
  readonly lost: readonly (readonly Step[])[]
  readonly behind: readonly Step[]
}

const records =
  (producerId: number, baseSequence = 0): Step =>
  async ({ partition }) => {
    const written = [{ value: `of ${producerId}`, timestampMs: Date.now() }]
    const batch = buildBatch(written, { producerId, producerEpoch: 0, baseSequence, transactional: true })
    const { error } = await partition.append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
    assert.equal(error, 'NONE')
  }

const marker =
  (producerId: number, isCommit: boolean, more: Partial<TransactionMarker> = {}): Step =>
  async ({ partition }) => {
    const appended = await partition.appendMarker({
      producerId,
      producerEpoch: 0,
      isCommit,
      coordinatorEpoch: 0,
      ...more,
    })
    assert.equal(appended.error, 'NONE')
  }

const isRecords = (key: string) => key.includes('/p/')

/** All copies of the metadata, when the next one is there. */
function nextCopy(store: MemoryStore): Promise<[string, Buffer][]> {
  const { before } = store
  const begun = new Set<string>()
  return new Promise(resolve => {
    store.before = (request, key) => {
      if (request === 'put' && !isRecords(key)) begun.add(key)
      return before(request, key)
    }
    store.after = (request, key) => {
      if (request === 'put' && begun.has(key)) resolve([...store.objects].filter(([one]) => !isRecords(one)))
    }
  })
}

interface Restored {
  readonly warnings: readonly string[]
  /** What readers of committed records are told, for some stretches. */
  readonly aborted: readonly (readonly (readonly [producerId: number, firstOffset: number])[])[]
}

/** What a restore makes of a partition whose `lost` segments were not uploaded. */
async function restored(
  { producers, lost, behind }: Story,
  committed: readonly number[],
  stretches: readonly (readonly [from: number, to: number])[],
): Promise<Restored> {
  const store = new MemoryStore()
  await using node = await startTiered(store)
  const { engine } = node
  const id = { topicId: engine.topicByName('t')!.id, index: 0 }
  for (const producerId of producers) await records(producerId)(node)
  await engine.seal(id.topicId, 0)
  await node.until(chain => chain.some(isUploaded))
  // From here on uploads wait, until a copy of the metadata has what was sealed.
  const uploads = Promise.withResolvers<void>()
  store.before = (request, key) => (request === 'put' && isRecords(key) ? uploads.promise : undefined)
  for (const steps of [...lost, behind]) {
    for (const step of steps) await step(node)
    await engine.seal(id.topicId, 0)
  }
  const replicas = await nextCopy(store)
  uploads.resolve()
  await node.until(chain => chain.every(one => one.end === null || isUploaded(one)))
  const lostBases = node.chain().slice(1, 1 + lost.length)
  const end = node.partition.highWatermark
  node.kill()
  for (const key of store.objects.keys()) {
    const isLost = lostBases.some(({ base }) => key.includes(`/${String(base).padStart(20, '0')}.`))
    if (isLost || !isRecords(key)) store.objects.delete(key)
  }
  for (const [key, replica] of replicas) store.objects.set(key, replica)
  const disk = new MemoryDisk()
  const [clusterId = ''] = await clustersIn(store)
  const warnings: string[] = []
  const warn = (text: string) => warnings.push(text)
  const outcomes = { note: () => {}, isCommitted: (one: EndedTransaction) => committed.includes(one.producerId) }
  await restoreDisk({ store, disk, random: new Prng(5), nowMs: 0, outcomes, warn }, clusterId, null)
  await using heir = await startTiered(store, disk)
  const { partition } = heir
  assert.equal(partition.highWatermark, end)
  assert.deepEqual(
    partition.producers().filter(({ transactionStart }) => transactionStart >= 0),
    [],
  )
  const found = await Promise.all(stretches.map(([from, to]) => partition.abortedIn(from as Offset, to as Offset)))
  return { warnings, aborted: found.map(all => all.map(one => [one.producerId, one.firstOffset])) }
}

const aborted = 1
const committed = 2
const goesOn = 3
const forgotten = 4
const endsLater = 5

for (const count of [1, 3]) {
  test(`a restore that lacks ${count} segments of markers commits only what the coordinators committed`, async () => {
    const ends = [marker(aborted, false), marker(committed, true), marker(forgotten, false)]
    const story = {
      producers: [aborted, committed, goesOn, forgotten, endsLater],
      lost: count === 1 ? [ends] : ends.map(one => [one]),
      behind: [records(goesOn, 1), marker(goesOn, false), marker(endsLater, true), node => node.write('behind it')],
    } satisfies Story
    const found = await restored(
      story,
      [committed, endsLater],
      [
        [0, 12],
        [0, 1],
        [8, 12],
      ],
    )
    assert.deepEqual(found.aborted, [
      [
        [aborted, 0],
        [goesOn, 2],
        [forgotten, 3],
      ],
      [[aborted, 0]],
      [[goesOn, 2]],
    ])
    const [first = '', ...others] = found.warnings
    assert.match(first, /^offsets 5 to \d of partition 0 of topic t were not uploaded, and are lost; /)
    assert.match(first, /that may have ended there 2 count as committed, .* and 2 as aborted$/)
    assert.equal(others.length, count - 1)
    for (const text of others) assert.match(text, /^offsets \d to \d .* are lost$/)
  })
}

const again = { coordinatorEpoch: 1 }
const raised = { producerEpoch: 1, transactionVersion: 2 }
const markersBehind: readonly (readonly [what: string, lost: Step, behind: Step])[] = [
  ['the next transaction was committed, without records there', marker(1, false), marker(1, true)],
  [
    'the next transaction was committed in a new producer epoch',
    marker(1, false),
    marker(1, true, { producerEpoch: 1 }),
  ],
  ['a new coordinator aborted it again', marker(1, false), marker(1, false, again)],
  ['aborted again with transaction.version 2', marker(1, false, raised), marker(1, false, { ...raised, ...again })],
]
for (const [what, lost, behind] of markersBehind) {
  test(`a transaction aborted in a lost segment stays aborted despite a later marker: ${what}`, async () => {
    const found = await restored({ producers: [1], lost: [[lost]], behind: [behind] }, [], [[0, 3]])
    assert.deepEqual(found.aborted, [[[1, 0]]])
  })
}
