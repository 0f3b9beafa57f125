/** A table's writer in single situations, on the simulated store. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nothingFound } from '../../src/broker/records/fetch-read.ts'
import type { KnownSchema } from '../../src/io/schemas.ts'
import { fairWeather } from '../../src/io/testing/object-store.ts'
import { encodeManifest, encodeManifestList } from '../../src/services/tables/manifests.ts'
import { encodeMetadata, progressOf, type Snapshot } from '../../src/services/tables/metadata.ts'
import { listTables, removeTable, versionKey } from '../../src/services/tables/stored-tables.ts'
import { sweep } from '../../src/services/tables/sweep.ts'
import { TableFiles } from '../../src/services/tables/table-files.ts'
import { isHistoryShort, keptSnapshots } from '../../src/services/tables/upkeep.ts'
import type { WriterDeps } from '../../src/services/tables/writer.ts'
import { ModelPartition } from './testing/partition.ts'
import { rowsIn, textFormat } from './testing/text-format.ts'
import { dayMs, folder, hourMs, minuteMs, TableWorld } from './testing/world.ts'

function begin(partitions = 1, overrides: Partial<WriterDeps> = {}) {
  const world = new TableWorld(1, partitions)
  const partition = world.partitions[0] as ModelPartition
  const pass = (count = 1) => world.scheduler.run(count * world.settings.commitMs + 1000)
  return {
    world,
    partition,
    pass,
    process: world.start(overrides),
    values: () => world.rows().map(({ value }) => value),
    progress: () => progressOf(world.metadata ?? assert.fail('there is no table')),
    keys: (part: string) => [...world.bucket.objects.keys()].filter(key => key.includes(part)),
    async commits(count: number) {
      for (let i = 0; i < count; i++) {
        partition.append(1)
        await pass()
      }
    },
  }
}

test('an Iceberg table waits for an open transaction, and never shows aborted records', async () => {
  const { partition, pass, values, progress } = begin()
  partition.append(1)
  partition.append(1, true)
  partition.append(1)
  await pass()
  assert.deepEqual(values(), ['0.0'])
  partition.endTransaction('abort')
  await pass()
  assert.deepEqual(values(), ['0.0', '0.2'])
  assert.equal(progress().positions[0]?.offset, 4)
})

test('a table writer reports a partition without a leader, and continues with the other partitions', async () => {
  const { world, partition, process, pass, values } = begin(2)
  partition.isDown = true
  for (const one of world.partitions) one.append(1)
  await pass()
  assert.deepEqual(values(), ['1.0'])
  assert.match(process.writer.status.problem ?? '', /partition 0 cannot be read at offset 0: LEADER_NOT_AVAILABLE/)
  partition.isDown = false
  await pass()
  assert.deepEqual([values(), process.writer.status.problem, process.writer.status.lag], [['1.0', '0.0'], null, 0])
})

test('a table has the names of its columns corrected with its next rows, and never again', async () => {
  const { world, process, commits } = begin()
  const corrected: boolean[] = []
  world.format = {
    ...textFormat,
    encoder(columns, options) {
      if (columns !== null) corrected.push(options?.correctsNames === true)
      return textFormat.encoder(columns)
    },
  }
  await commits(2)
  process.kill()
  world.start()
  await commits(1)
  assert.deepEqual(corrected, [true, false, false])
})

test('a table skips records that were deleted before it read them, and records the gap', async () => {
  const { partition, commits, pass, values, progress } = begin()
  await commits(1)
  partition.append(4)
  partition.log = { ...partition.log, start: 3 }
  await pass()
  assert.deepEqual(values(), ['0.0', '0.3', '0.4'])
  assert.deepEqual([progress().missedOffsets, progress().gaps.map(({ from, to }) => [from, to])], [2, [[1, 3]]])
})

test('a table gets the missing records when the original cluster takes the store back from a restored one', async () => {
  const { world, partition, commits, pass } = begin()
  await commits(1)
  const backup = partition.log
  await commits(1)
  partition.append(2)
  const original = partition.log
  partition.restore(backup)
  await commits(5)
  partition.restore(original)
  await commits(1)
  await pass()
  const rows = world.rows().map(({ generation, offset, value }) => `${generation} ${offset} ${value}`)
  assert.deepEqual(rows.slice(0, 3), ['0 0 0.0', '0 1 0.1', '1 1 0.4'])
  assert.deepEqual(rows.slice(7), ['2 2 0.2', '2 3 0.3', '2 4 0.9'])
})

test("a table writer stops if the partition's records differ from those that the table has read", async () => {
  const { world, partition, process, commits, pass, values } = begin()
  const empty = partition.log
  await commits(1)
  process.kill()
  partition.log = empty
  partition.append(1)
  partition.append(1)
  const { writer } = world.start()
  await pass()
  assert.deepEqual(values(), ['0.0'])
  assert.match(writer.status.problem ?? '', /has read other records than partition 0 has at offset 0.*Stop any/)
})

test("a table gets no duplicate rows after a clone of its cluster has moved the table's offset back", async () => {
  const { world, partition, commits, pass, values, progress } = begin()
  await commits(2)
  const copy = new ModelPartition(0)
  copy.restore(partition.log)
  await commits(2)
  const source = copy.source()
  const other = world.start({ partitions: () => [source] })
  await world.scheduler.run(minuteMs)
  other.kill()
  assert.equal(progress().positions[0]?.offset, 2)
  await commits(1)
  await pass()
  assert.deepEqual(values(), ['0.0', '0.1', '0.2', '0.3', '0.4'])
})

test('a table writer stops committing once another cluster has taken over the object store', async () => {
  const { world, partition, process, commits, pass, values } = begin()
  await commits(1)
  partition.append(1)
  const other = world.start()
  await world.scheduler.run(minuteMs)
  other.kill()
  world.ownsStore = false
  await commits(1)
  await pass()
  assert.deepEqual(values(), ['0.0', '0.1'])
  assert.match(process.writer.status.problem ?? '', /cannot confirm that it owns/)
})

for (const [shared, lost, added] of [
  [3, 3, 5],
  [3, 3, 3],
  [3, 3, 1],
  [0, 2, 4],
  [100, 30, 40],
] as const) {
  test(`a table skips no record when a rollback replaces ${lost} records with ${added}, after ${shared} common ones`, async () => {
    const { world, partition, process, commits, pass, values, progress } = begin()
    await commits(shared)
    const copy = partition.log
    await commits(lost)
    process.kill()
    partition.log = copy
    // Only a log that is shorter than the table's position needs a timestamp to show the rollback.
    if (added < lost) partition.timestampMs++
    for (let i = 0; i < added; i++) partition.append(1)
    // The operator accepts the loss.
    partition.restore(partition.log)
    const { writer } = world.start()
    await commits(1)
    await pass()
    assert.deepEqual([new Set(values()), writer.status.problem], [partition.everCommitted, null])
    const repeated = values().length - partition.everCommitted.size
    assert.ok(repeated <= (shared < 10 ? 0 : lost), `${repeated} records have two rows`)
    assert.match(progress().lastError ?? '', new RegExp(`rolled back.* offset ${shared - repeated} `))
  })
}

test('a batch that cannot be read becomes one table row with an error', async () => {
  const { world, partition, commits, progress } = begin()
  partition.appendRaw({ recordCount: 7, lastOffsetDelta: 0 })
  await commits(1)
  assert.deepEqual([world.rows().length, progress().errorRows], [2, 1])
  assert.match(progress().lastError ?? '', /the batch cannot be read/)
})

test("only the batch that crashes the table's encoder process becomes an error row", async () => {
  const { world, partition, process, pass } = begin(2)
  world.format = {
    ...textFormat,
    encoder(columns) {
      const encoder = textFormat.encoder(columns)
      const add: typeof encoder.add = (records, schemas) => {
        assert.ok(!records.some(({ value }) => String(value) === '0.23'), 'out of memory')
        encoder.add(records, schemas)
      }
      return { ...encoder, add }
    },
  }
  for (let i = 0; i < 40; i++) for (const one of world.partitions) one.append(1)
  await pass(2)
  const errors = world.rows().filter(({ problem }) => problem !== undefined)
  assert.deepEqual([world.rows().length, errors.map(({ offset }) => offset)], [80, [23]])
  assert.deepEqual([process.writer.status.problem, partition.end], [null, 40])
})

test('a table gets new rows even while merges of its files fail', async () => {
  const { world, process, commits, values } = begin()
  world.format = { ...textFormat, merge: () => assert.fail('a corrupt page') }
  await commits(20)
  assert.equal(values().length, 20)
  assert.match(process.writer.status.problem ?? '', /upkeep fails.*a corrupt page/)
})

test('a merge of table files that loses a row is not committed', async () => {
  const { world, process, commits, values } = begin()
  world.format = { ...textFormat, merge: (columns, files) => textFormat.merge(columns, files.slice(1)) }
  await commits(20)
  assert.match(process.writer.status.problem ?? '', /does not have the rows of its parts/)
  assert.equal(values().length, 20)
})

test('an idle table is cleaned up to one snapshot and one metadata version, and then stays unchanged', async () => {
  const { world, commits, keys, values } = begin()
  await commits(17)
  await world.scheduler.run(5 * hourMs)
  const version = world.newestVersion
  assert.deepEqual([keys('/data/').length, keys('/manifests/').length, keys('.json').length], [2, 2, 1])
  await world.scheduler.run(dayMs)
  assert.deepEqual([world.newestVersion, world.metadata?.snapshots.length, values().length], [version, 1, 17])
})

for (const [name, disturb] of Object.entries<(world: TableWorld) => void>({
  'the cluster has lost the store': world => {
    world.ownsStore = false
  },
  "the files are young by the store's clock": world => {
    world.bucket.clockAheadMs = -dayMs
  },
  'a manifest cannot be read': world =>
    world.bucket.lose([...world.bucket.objects.keys()].findLast(key => key.includes('-open-')) ?? ''),
})) {
  test(`no table file is deleted while ${name}`, async () => {
    const { world, commits, process } = begin()
    await commits(11)
    process.kill()
    disturb(world)
    const before = [...world.bucket.objects.keys()]
    world.start()
    await world.scheduler.run(6 * hourMs)
    assert.deepEqual(
      before.filter(key => !world.bucket.objects.has(key)),
      [],
    )
  })
}

test("a table's cleanup does not delete the files of other programs", async () => {
  const { world, commits, keys } = begin()
  world.bucket.objects.set(`${folder}data/00000-0-own.parquet`, { bytes: Buffer.of(1), changedMs: 0 })
  await commits(17)
  await world.scheduler.run(5 * hourMs)
  assert.equal(keys('own.parquet').length, 1)
})

test('table rows expire after their retention, also from full manifests, and are not added again', async () => {
  // Every file is large.
  const { world, commits, pass, values, keys } = begin(1, { fileBytesMax: 100 })
  await commits(120)
  assert.equal(keys('-sealed-').length, 1)
  world.settings = { ...world.settings, retentionMs: 600 * minuteMs }
  await pass(2)
  assert.ok(values().length >= 57 && values().length <= 60, `${values().length} rows`)
  assert.ok(values().includes('0.63'))
  await world.scheduler.run(dayMs)
  assert.deepEqual([values(), keys('/data/')], [[], []])
  await commits(1)
  assert.deepEqual(values(), ['0.120'])
})

test('merges of table files do not keep rows much beyond their retention', async () => {
  const { world, commits, values } = begin()
  world.settings = { ...world.settings, retentionMs: 8 * hourMs }
  await commits(150)
  assert.ok(values().length >= 47 && values().length <= 48 + 6 + 2, `${values().length} rows`)
})

test('a table whose store was copied to another location refers only to the new location', async () => {
  const { world, process, commits, pass, values } = begin(1, { fileBytesMax: 100 })
  await commits(102)
  process.kill()
  world.readerUrl = 's3://other/'
  world.start()
  await pass()
  const current = [...world.bucket.objects].filter(([key]) => new RegExp(`/v?${world.newestVersion}[-.]`).test(key))
  assert.equal(current.length, 4)
  assert.ok(current.every(([, { bytes }]) => !bytes.includes('s3://bucket/')))
  assert.equal(values().length, 102)
})

test('a table commit that arrives after the table was removed leaves no objects', async () => {
  const { world, partition, process, commits, pass, keys } = begin()
  await commits(2)
  const held = Promise.withResolvers<void>()
  world.bucket.intercept = ({ kind, key }) =>
    kind === 'put' && key.endsWith('.json') ? { until: held.promise, isAfter: false } : null
  partition.append(1)
  await pass()
  void process.writer.stop()
  await Promise.all([removeTable(world.tableStore(), folder), pass()])
  held.resolve()
  await pass()
  assert.deepEqual(keys(folder), [])
})

test('removing a table does not delete the objects of other programs in its folder', async () => {
  const { world, process, commits, pass, keys } = begin()
  await commits(2)
  const foreign = ['', 'data/', 'data/notes.txt', 'metadata/old/v9.metadata.json', 'é'].map(path => folder + path)
  const [object] = world.bucket.objects.values()
  for (const key of foreign) world.bucket.objects.set(key, object ?? assert.fail('there is no table'))
  void process.writer.stop()
  await Promise.all([removeTable(world.tableStore(), folder), pass()])
  assert.deepEqual(keys(folder).sort(), foreign)

  const folderOf = (name: string) => `tables/c/${name}-${'0'.repeat(32)}/`
  const others = ['gone', 'kept'].flatMap(name => foreign.map(key => key.replace(folder, folderOf(name))))
  for (const key of [...others, versionKey(folderOf('kept'), 1)]) world.bucket.objects.set(key, object!)
  const names: string[] = []
  const list = async () => {
    for await (const { name } of listTables(world.tableStore())) assert.ok(names.push(name) < 9, 'it goes on')
  }
  await Promise.all([list(), pass()])
  assert.deepEqual(names, ['kept'])
})

test('a table commit whose response is lost keeps its files, and is not repeated', async () => {
  const { world, partition, commits, pass, values } = begin()
  await commits(1)
  let lost = 0
  world.bucket.intercept = ({ kind, key }) => {
    const isLost = kind === 'put' && key.endsWith('.json') && ++lost === 1
    world.bucket.weather = { ...fairWeather, answerLost: isLost ? 1 : 0 }
    return null
  }
  partition.append(1)
  await pass()
  await world.scheduler.run(5 * hourMs)
  assert.deepEqual([lost > 0, values()], [true, ['0.0', '0.1']])
})

test("a table's cleanup does not delete the files of a commit that takes hours", async () => {
  const { world, partition, commits, pass, values, keys } = begin()
  await commits(3)
  await world.scheduler.run(70 * minuteMs)
  const held = Promise.withResolvers<void>()
  world.bucket.intercept = ({ kind, key }) =>
    kind === 'put' && key.endsWith('.json') ? { until: held.promise, isAfter: false } : null
  partition.append(1)
  await world.scheduler.run(4 * hourMs)
  await Promise.all([sweep(new TableFiles(world.tableStore(), folder, world.scheduler.prng)), pass()])
  assert.equal(keys('.json').length, 1)
  held.resolve()
  await pass()
  assert.equal(values().length, 4)
})

test("a table's cleanup deletes the files that an earlier cleanup failed to delete", async () => {
  const { world, commits, keys } = begin()
  world.bucket.weather = { ...fairWeather, notRemoved: 0.5 }
  await commits(17)
  await world.scheduler.run(5 * hourMs)
  world.bucket.heal()
  await world.scheduler.run(hourMs)
  assert.deepEqual([keys('/data/').length, keys('/manifests/').length, keys('.json').length], [2, 2, 1])
})

test('table commits that keep failing leave few files behind', async () => {
  const { world, partition, commits, keys, values } = begin()
  await commits(1)
  world.bucket.intercept = ({ kind, key }) => {
    world.bucket.trouble = kind === 'put' && key.endsWith('.json') ? 'STORE_DENIED' : null
    return null
  }
  partition.append(1)
  await world.scheduler.run(5 * hourMs)
  assert.ok(keys('/data/').length < 40, `${keys('/data/').length} files`)
  world.bucket.intercept = null
  world.bucket.heal()
  await world.scheduler.run(5 * hourMs)
  assert.deepEqual([values().length, keys('/data/').length], [2, 2])
})

test('a table writer skips no record if it learns of a leader change before it learns of a later restore', async () => {
  // Nothing but a read makes this node catch up.
  const { world, partition, process, commits, pass, values } = begin(1, { catchUp: async () => true })
  const backup = partition.log
  await commits(2)
  partition.changeLeader()
  process.refresh()
  partition.restore(backup)
  for (let i = 0; i < 3; i++) partition.append(1)
  await pass()
  assert.deepEqual(values(), ['0.0', '0.1', '0.2', '0.3', '0.4'])
  assert.equal(world.rows().at(-1)?.generation, 1)
})

for (const isEarlier of [false, true]) {
  test(`no file keeps the values of expired rows in an idle table${isEarlier ? ' of release 0.7.0' : ''}`, async () => {
    const { world, process, commits, values } = begin()
    const holders = () =>
      [...world.bucket.objects].flatMap(([key, { bytes }]) => (bytes.includes('least 0.0') ? key : []))
    world.settings = { ...world.settings, retentionMs: hourMs }
    await commits(1)
    const expired = world.dataFiles(world.metadata?.snapshots.at(-1))
    assert.equal(holders().length, 1)
    await world.scheduler.run(6 * hourMs)
    if (isEarlier) {
      process.kill()
      const files = new TableFiles(world.tableStore(), folder, world.scheduler.prng)
      const metadata = world.metadata ?? assert.fail()
      const snapshot = metadata.snapshots[0]!
      const sync = Buffer.alloc(16)
      const putBoundsBack = async () => {
        const [open] = await files.manifestsOf(snapshot)
        const bytes = encodeManifest(files.location, metadata.schemas[0]!, [[], [], expired], sync)
        const manifest = { ...open!, path: await files.put('manifests', 1, 'open', bytes), bytes: bytes.length }
        const list = await files.put('manifests', 1, 'list', encodeManifestList(files.location, [manifest], {}, sync))
        const snapshots = [{ ...snapshot, 'manifest-list': `${files.location}/${list}` }]
        const key = `${folder}metadata/v${world.newestVersion}.metadata.json`
        world.bucket.objects.set(key, {
          ...world.bucket.objects.get(key)!,
          bytes: encodeMetadata({ ...metadata, snapshots }),
        })
      }
      await Promise.all([putBoundsBack(), world.scheduler.run(minuteMs)])
      assert.notDeepEqual(holders(), [])
      world.settings = { ...world.settings, retentionMs: -1 }
      world.start()
      await world.scheduler.run(4 * hourMs)
    }
    const version = world.newestVersion
    assert.deepEqual([values(), holders()], [[], []])
    await world.scheduler.run(dayMs)
    assert.equal(world.newestVersion, version)
  })
}

test('every snapshot within tidelog.table.history.ms stays readable, and older ones are deleted', async () => {
  const { world, commits, keys } = begin()
  world.settings = { ...world.settings, commitMs: hourMs, historyMs: dayMs }
  await commits(40)
  const { snapshots } = world.metadata ?? assert.fail()
  const counts = [...new Set(snapshots.map(snapshot => world.rows(snapshot).length))]
  assert.ok(counts.length >= 24 && counts.length <= 26, String(counts))
  await world.scheduler.run(dayMs + 5 * hourMs)
  assert.deepEqual([world.metadata?.snapshots.length, keys('/manifests/').length], [1, 2])
})

test('a table keeps at most 1,000 snapshots, and reports if that shortens its configured history', () => {
  const snapshots = Array.from({ length: 1200 }, (_, at) => ({ 'timestamp-ms': at * minuteMs }) as Snapshot)
  const outcomes = [hourMs, 10 * hourMs, dayMs].map(historyMs => {
    const kept = keptSnapshots(snapshots, 1200 * minuteMs, historyMs)
    return [kept.length, isHistoryShort(kept, 1200 * minuteMs, historyMs)]
  })
  assert.deepEqual(outcomes, [
    [60, false],
    [600, false],
    [1000, true],
  ])
})

test('a table that catches up writes files that each cover a short time, even if partitions differ in rate', async () => {
  const world = new TableWorld(1, 3)
  const hours = new Map<string, number>()
  for (let hour = 0; hour < 120; hour++) {
    for (const partition of world.partitions.filter(({ index }) => hour % [1, 4, 20][index]! === 0)) {
      partition.timestampMs = hour * hourMs
      partition.append(1)
      hours.set([...partition.everCommitted].at(-1)!, hour)
    }
  }
  world.start({ fileBytesMax: 64 * 16 })
  await world.scheduler.run(minuteMs)
  const spans = world.dataFiles(world.metadata?.snapshots.at(-1)).map(({ path }) => {
    const times = rowsIn(world.file(path)).map(({ value }) => hours.get(value)!)
    return Math.max(...times) - Math.min(...times)
  })
  assert.equal(world.rows().length, hours.size)
  assert.ok(spans.length > 5 && Math.max(...spans) <= 16, String(spans))
})

test('a table writer does not starve a partition because another has a long backlog of older records', async () => {
  const world = new TableWorld(1, 2)
  const [early, late] = world.partitions as [ModelPartition, ModelPartition]
  for (let i = 0; i < 100; i++) early.append(1)
  late.timestampMs = dayMs
  late.append(1)
  world.bucket.latencyMs = [3000, 3000]
  world.start({ fileBytesMax: 100 })
  await world.scheduler.run(8 * minuteMs)
  const values = world.rows().map(({ value }) => value)
  assert.ok(values.includes('1.0') && !values.includes('0.99'), String(values))
})

test('a table writer continues with other partitions while reads of one partition return nothing', async () => {
  const world = new TableWorld(1, 2)
  for (const partition of world.partitions) partition.append(1)
  const [stuck, other] = world.partitions.map(partition => partition.source())
  const sources = [{ ...stuck!, read: async () => ({ ...nothingFound('NONE'), lastStableOffset: 1 }) }, other!]
  world.start({ partitions: () => sources })
  await world.scheduler.run(15_000)
  assert.deepEqual(
    world.rows().map(({ value }) => value),
    ['1.0'],
  )
})

test('a table writer waits a minute for a missing schema subject, then writes rows and reports the problem', async () => {
  let found: KnownSchema | string = 'the subject is missing'
  const { world, partition, process, pass, values } = begin(1, { subject: async () => found })
  world.settings = { ...world.settings, valueSubject: 's' }
  partition.append(1)
  await world.scheduler.run(50_000)
  assert.deepEqual(values(), [])
  assert.match(process.writer.status.problem ?? '', /missing; the table waits/)
  await world.scheduler.run(minuteMs)
  assert.deepEqual(values(), ['0.0'])
  assert.match(process.writer.status.problem ?? '', /missing, so values .* get no columns/)
  found = { id: 1, type: 'JSON', text: '{}', imports: [] }
  await pass()
  assert.equal(process.writer.status.problem, null)
})
