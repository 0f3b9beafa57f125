import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset, TopicId } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import { readCommitted } from '../broker/testing/committed-reader.ts'
import { errorIn } from '../broker/testing/test-broker.ts'
import { splitBatches } from '../services/links/copied-batches.ts'
import { copyBatchesApi, copyOffsetsApi, linkTopicsApi, promoteTopicApi } from '../services/links/messages.ts'
import { idHeader, markedBatch, tokenOf } from '../services/queues/dedup/marks.ts'
import { apis } from '../wire/api-keys.ts'
import { buildBatch, updateBatchCrc } from '../wire/build-batch.ts'
import { writeInt64 } from '../wire/record-batch.ts'
import { readGroups } from './cluster-groups.ts'
import { lateRecordsIn } from './late-records.ts'
import { catchUp, lateRecords } from './promotion.ts'
import { describeLinks } from './target-links.ts'
import { type ModelSource, type SourceLog, withoutEpoch } from './testing/model-source.ts'
import { inTransaction, world } from './testing/world.ts'

describe('a link from another cluster', () => {
  it('copies batches unchanged, even with offset gaps, oversized batches or offsets above 2^32', async () => {
    await using w = await world({ 'message.max.bytes': '200' })
    const [log] = w.source.create('t', 1, {
      'message.timestamp.type': 'LogAppendTime',
      'compression.type': 'zstd',
    }) as [SourceLog]
    log.end = 2 ** 32 + 7
    log.write(['deleted', 'first'])
    log.start = log.end - 1
    log.end += 2 ** 31 + 100
    log.write(['x'.repeat(5000)], { baseTimestamp: w.node.time.nowMs() + 86_400_000 })
    log.write(['kept'], { lastOffsetDelta: 9, logAppendTime: true })
    log.write(['sequence gap'], { producerId: 3, producerEpoch: 2, baseSequence: 70 })
    log.write(['older epoch'], { producerId: 3, producerEpoch: 1, baseSequence: 5 })
    await w.copy(log)
    assert.deepEqual(await w.batches(), log.batches.map(withoutEpoch))
    assert.equal(w.node.partition(1).logStartOffset, log.start)
    assert.deepEqual(
      w.node.chain().filter(({ base, end }) => (end ?? log.end) - base >= 2 ** 31),
      [],
    )
    assert.deepEqual(w.reports, [])
    assert.equal((await w.node.partition(1).findByTime(w.node.time.nowMs() + 1000))?.offset, 2 ** 32 + 2 ** 31 + 109)
    assert.equal(await w.produce(), 'POLICY_VIOLATION')
    // As after a refused batch of the same request.
    const [early] = splitBatches(ropeOf(buildBatch([{ value: 'x' }], { baseOffset: log.end + 1 }))).batches
    const outcome = await w.node.partition(1).append({ ...(early ?? assert.fail()), isCopy: true }, -1)
    assert.deepEqual([outcome.error, w.node.partition(1).logEndOffset], ['OUT_OF_ORDER_SEQUENCE_NUMBER', log.end])
  })

  it('does not starve a partition with large batches, and refetches less than 2 % of the data', async () => {
    await using w = await world()
    const [busy, large] = w.source.create('t', 2) as [SourceLog, SourceLog]
    for (let i = 0; i < 3000; i++) busy.write(['record'])
    large.write(['x'.repeat(5000)])
    void w.copier(8000).run()
    await w.until('the large batch', () => w.member().engine.topicByName('t')?.partitions[1]?.highWatermark === 1)
    assert.ok(w.node.partition(1).highWatermark < busy.end)
    await w.until('the rest', () => w.node.partition(1).highWatermark === busy.end)
    assert.ok(w.source.fetchedBytes < 1.02 * Buffer.concat([...busy.batches, ...large.batches]).length)
  })

  it("follows the source's new topics, partitions and configs, but keeps configs set at the target", async () => {
    await using w = await world()
    const configs = {
      'retention.ms': '1000000',
      'max.message.bytes': '5000',
      'min.insync.replicas': '2',
      'segment.bytes': '100',
      'vendor.own': 'x',
      'remote.copy.lag.ms': '5',
      'tidelog.table': 'true',
      'tidelog.table.retention.ms': '5',
      'confluent.value.schema.validation': 'true',
    }
    const logs = w.source.create('t', 1, configs)
    void w.copier().run()
    await w.until('the topic', () => w.node.partition(1) !== undefined)
    const own = () => Object.fromEntries([...w.topic().configs].filter(([name]) => !name.startsWith('tidelog.link.')))
    assert.deepEqual(own(), { 'retention.ms': '1000000', 'max.message.bytes': '5000' })
    const resource = { resourceType: 2, resourceName: 't' }
    const replaced = [
      { name: 'retention.ms', value: '-1' },
      { name: 'max.message.bytes', value: '5000' },
    ]
    await w.member().ask(apis.alterConfigs, 2, { resources: [{ ...resource, configs: replaced }], validateOnly: false })
    for (const change of [
      { value: 'promoted', configOperation: 0 },
      { value: null, configOperation: 1 },
    ]) {
      const resources = [{ ...resource, configs: [{ name: 'tidelog.link.state', ...change }] }]
      const { responses } = await w.member().ask(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
      assert.equal(errorIn(responses[0]), 'INVALID_CONFIG')
    }
    const topics = [{ name: 't', count: 5, assignments: null }]
    const grown = await w.member().ask(apis.createPartitions, 3, { topics, timeoutMs: 1000, validateOnly: false })
    assert.equal(errorIn(grown.results[0]), 'POLICY_VIOLATION')

    Object.assign(configs, { 'retention.ms': '5', 'max.message.bytes': '6000' })
    logs.push(...w.source.create('u'))
    logs[1]?.write(['in the new partition'])
    await w.until('the new partition', () => w.topic().partitions[1]?.highWatermark === 1)
    assert.deepEqual(own(), { 'retention.ms': '-1', 'max.message.bytes': '6000' })
    w.source.topics.delete('u')
    await w.until('the report', () => w.reports.length === 2)
    assert.match(
      w.reports.join('\n'),
      /^t: not all of its configs are copied.*segment\.bytes.*vendor\.own.*remote\.copy\.lag\.ms has no effect.*\nu is not copied: .*its copy is kept$/,
    )
    assert.ok(w.topic('u'))
  })

  const unmarked = { 'tidelog.share.delay.enable': 'true' }
  for (const [about, own, here, jobs, retentionMs] of [
    ['goes on waiting for its jobs', {}, {}, 'always', 604_800_000],
    ['may be one of release 0.9.0', unmarked, {}, 'undecided', 604_800_000],
    ['keeps a retention of its own', { 'retention.ms': '604800000' }, {}, 'never', 604_800_000],
    ["does not get the target's shorter retention", {}, { 'log.retention.hours': '1' }, 'never', 604_800_000],
  ] as const)
    it(`promotes the topic of a queue, which ${about}`, async () => {
      await using w = await world(here)
      Object.assign(w.source.defaults, { 'retention.ms': '604800000', 'retention.bytes': '-1' })
      const mark: Record<string, string> = own === unmarked ? {} : { 'tidelog.queue': 'true' }
      const [log] = w.source.create('t', 1, { ...mark, ...own }) as [SourceLog]
      await w.copy(log)
      await w.promote()
      const { link, queueHolds, ...settings } = w.topic().settings
      assert.deepEqual([link?.state, queueHolds.jobs, settings.retentionMs], ['promoted', jobs, retentionMs])
    })

  it("leaves out the broker's topics for dead jobs, because a linked one could not take this cluster's", async () => {
    await using w = await world()
    const name = `dlq.t__dead-${'0'.repeat(24)}`
    w.source.create(name, 1, { 'tidelog.queue': 'dead-jobs' })
    const [log] = w.source.create('t') as [SourceLog]
    await w.copy(log)
    assert.ok(w.member().engine.topicByName(name) === undefined)
  })

  it('refuses to copy into an existing unlinked topic, or from the target cluster itself', async () => {
    await using w = await world()
    await w.node.create(1)
    w.source.create('t')
    assert.equal(await w.copier().run(), 'stopped')
    assert.deepEqual(w.reports, ['t is not copied: this cluster has a topic of that name which is not linked'])
    const records = ropeOf(buildBatch([{ value: 'x' }]))
    const partitions = [{ topicId: w.topic().id, partition: 0, expectedEnd: 0, records }]
    assert.equal(errorIn((await w.member().ask(copyBatchesApi, 0, { partitions })).partitions[0]), 'POLICY_VIOLATION')
    assert.equal(errorIn(await w.member().ask(promoteTopicApi, 0, { name: 't' })), 'POLICY_VIOLATION')
    w.source.clusterId = w.member().engine.clusterId
    assert.equal(await w.copier().run(), 'stopped')
    assert.equal(w.reports[1], 't is not copied: the source is this cluster')
  })

  it('refuses copy and promotion requests from a user who has only the WRITE permission', async () => {
    await using w = await world({
      'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
      'super.users': 'User:ANONYMOUS',
    })
    const [log] = w.source.create('t') as [SourceLog]
    await w.copy(log)
    const acl = {
      resourceType: 2,
      resourceName: 't',
      resourcePatternType: 3,
      host: '*',
      operation: 4,
      permissionType: 3,
    }
    await w.member().ask(apis.createAcls, 3, { creations: [{ ...acl, principal: 'User:writer' }] })
    const writer = { principal: 'User:writer' }
    const place = { topicId: w.topic().id, partition: 0 }
    const { ask } = w.member()
    const topics = [{ name: 't', sourceTopicId: place.topicId, partitions: 9, configs: [] }]
    const link = { sourceClusterId: 'x', creates: true, replicationFactor: -1, ownConfigs: [], topics }
    const groups = [{ groupId: 'g', isShare: false, offsets: [{ ...place, offset: 1, metadata: '' }] }]
    const results = [
      (await ask(copyBatchesApi, 0, { partitions: [place] }, writer)).partitions[0],
      (await ask(linkTopicsApi, 0, link, writer)).topics[0],
      await ask(promoteTopicApi, 0, { name: 't' }, writer),
      (await ask(copyOffsetsApi, 0, { groups }, writer)).groups[0],
    ]
    assert.deepEqual(results.map(errorIn), [
      ...Array(3).fill('TOPIC_AUTHORIZATION_FAILED'),
      'GROUP_AUTHORIZATION_FAILED',
    ])
  })

  it('writes nothing while idle, and reports LINK_SILENT while its source is down', async () => {
    await using w = await world()
    const [log] = w.source.create('t') as [SourceLog]
    log.write(['one'])
    w.source.groups.set('g', { state: 'Stable', offsets: { t: [1] } })
    void w.copier().run()
    await w.until('the offset', async () => (await w.committed())?.committedOffset === 1)
    const written = () => [
      w.member().engine.node.metadata.applied,
      w.node.partition(1, '__consumer_offsets').logEndOffset,
    ]
    const before = written()
    await w.node.wait(3000)
    assert.deepEqual(written(), before)
    assert.ok(((await w.link()).silentMs ?? Number.NaN) < 1500)
    w.source.stop()
    await w.node.wait(61_000)
    assert.deepEqual(w.notes(), ['LINK_SILENT'])
    assert.ok(w.reports.length > 0 && w.reports.length < 8, w.reports.join('\n'))
    w.source.start()
    log.write(['two'])
    await w.until('the next record', () => w.node.partition(1).highWatermark === 2 && w.notes().length === 0)
  })
})

describe('a link that checks its source for corruption and divergence', () => {
  const changed = (change: (batch: Buffer) => unknown) => (log: SourceLog) => {
    log.write(['bad'])
    change(log.batches.at(-1) as Buffer)
  }
  const cases: readonly (readonly [RegExp, (log: SourceLog, source: ModelSource, name: string) => unknown])[] = [
    [/offset 3 has a wrong checksum/, changed(batch => batch.fill('?', 70, 71))],
    [/message format 3 at offset 3/, changed(batch => batch.fill(3, 16, 17))],
    [/message at offset 3 .*wrong checksum/, changed(batch => batch.fill(1, 16, 17))],
    [/offset 3 has an invalid header/, changed(batch => updateBatchCrc(batch.fill(0x7f, 57, 58)))],
    [/offset 3 has an invalid length/, changed(batch => batch.writeInt32BE(5, 8))],
    [/exceeds 2\^40/, changed(batch => writeInt64(batch, 2 ** 41, 0))],
    [/diverged: .* reaches beyond/, log => [Object.assign(log, { end: 2 }).write(['a', 'b', 'c'])]],
    [/diverged: the source ends at offset 2 and the copy at 3/, log => log.truncate(2)],
    [
      /diverged: the source has other records at offset 2/,
      log => [log.truncate(2), log.write(['other']), log.write(['more'])],
    ],
    [/created another of that name/, (_, source, name) => source.create(name)[0]?.write(['a', 'b', 'c', 'd'])],
  ]

  it('stops the affected partition, reports the reason, and leaves the copy unchanged', async () => {
    await using w = await world()
    const logs = cases.map((_, i) => w.source.create(`t${i}`)[0] as SourceLog)
    for (const log of logs) log.write(['one', 'two'], inTransaction(9))
    for (const log of logs) log.write(['three'])
    await w.copy(logs[0] as SourceLog, 't0')
    const copied = logs.map(log => log.batches.map(withoutEpoch))
    for (const [i, [, change]] of cases.entries()) change(logs[i] as SourceLog, w.source, `t${i}`)
    assert.equal(await w.copier().run(), 'stopped')
    for (const [i, [reason]] of cases.entries()) {
      assert.match(w.reports.find(text => text.startsWith(`t${i}`)) ?? '', reason)
      assert.match((await describeLinks(w.target, [`t${i}`]))[0]?.partitions[0]?.problem ?? '', reason)
      assert.deepEqual(await w.batches(`t${i}`), copied[i])
    }
    assert.deepEqual(w.notes(), ['LINK_STOPPED'])
  })

  it('stops while running if the source truncates, repeats offsets or turns out to be another cluster', async () => {
    await using w = await world()
    const [log, back] = w.source.create('t', 3) as [SourceLog, SourceLog]
    log.write(['one'])
    const running = w.copier().run()
    await w.until('the copy', () => w.node.partition(1)?.highWatermark === 1)
    log.truncate(0)
    for (const value of ['other', 'more']) log.write([value])
    back.write(['one', 'two'])
    back.end = 1
    back.write(['again', 'and again'])
    await w.until('the reports', () => w.reports.length === 2)
    assert.match(w.reports.toSorted().join('\n'), /^t-0 has stopped: diverged.*\nt-1 has stopped: the offsets go back/)
    w.source.clusterId = 'another'
    w.source.start()
    assert.equal(await running, 'stopped')
    assert.match((await w.link()).stopped[2]?.reason ?? '', /is now cluster another/)
    assert.equal(await w.copier().run(), 'stopped')
    assert.match(w.reports.at(-1) ?? '', /its copy is from cluster the-source-cluster/)
    assert.deepEqual(
      w.topic().partitions.map(({ highWatermark }) => highWatermark),
      [1, 2, 0],
    )
  })

  it('does not stop for compaction or deleted records at the source', async () => {
    await using w = await world()
    const [log] = w.source.create('t', 1, { 'cleanup.policy': 'compact' }) as [SourceLog]
    log.write(['a', 'b'])
    await w.copy(log)
    Object.assign(log, { batches: [], end: 0 }).write(['a'], { lastOffsetDelta: 1 })
    log.write(['c'])
    await w.copy(log)
    log.batches.pop()
    log.write(['c'])
    await w.copy(log)
    log.write(['lost', 'too'])
    log.start = log.end
    await w.copy(log)
    assert.deepEqual(w.reports, ['t-0: the source deleted offsets 4 to 5 before they were copied'])
    assert.deepEqual(await w.node.read(), ['a=a', 'b=b', 'c=c', 'c=c'])
  })
})

it('a link continues after the source has erased deleted records from the last copied batch', async () => {
  await using w = await world()
  const [log] = w.source.create('t') as [SourceLog]
  log.write(['a', 'b'])
  await w.copy(log)
  Object.assign(log, { batches: [], start: 1, end: 0 }).add(buildBatch([{ key: 'b', value: 'b', offsetDelta: 1 }]))
  log.write(['c'])
  await w.copy(log)
  assert.deepEqual([w.reports, (await w.node.read()).slice(-2)], [[], ['b=b', 'c=c']])
})

it('a link continues after the target has erased trimmed records from the last copied batch', async () => {
  await using w = await world({}, { erasure: { withinMs: 8000 }, retentionCheckMs: 250 })
  const logs = w.source.create('t', 2) as [SourceLog, SourceLog]
  for (const log of logs) log.write(['a', 'b'])
  await w.copy(logs[0])
  for (const partition of w.topic().partitions) await partition.deleteRecords(1 as Offset)
  await w.node.wait(8000)
  assert.equal(w.node.chain()[0]?.sealReason, 'compaction')
  // The second partition's source has other records at the same offsets.
  Object.assign(logs[1], { batches: [], end: 0 }).write(['x', 'y'])
  for (const log of logs) log.write(['c'])
  void w.copier().run()
  await w.until('a report', () => w.reports.length > 0)
  await w.node.wait(1000)
  assert.deepEqual(await w.node.read(), ['b=b', 'c=c'], w.reports.join())
  assert.match(w.reports.join('\n'), /^t-1 has stopped: diverged.*$/)
})

it('a link continues after the target has compacted its copy', async () => {
  await using w = await world({ 'log.cleaner.backoff.ms': '100' })
  const configs = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0.01', 'max.compaction.lag.ms': '1000' }
  const [log] = w.source.create('t', 1, configs) as [SourceLog]
  log.write(['a', 'b'])
  log.end += 2 ** 31 + 5
  log.write(['aborted'], inTransaction(1))
  log.endTransaction(1, false)
  log.write(['a', 'c', 'c'])
  await w.copy(log)
  await w.node.seal()
  await w.until('a compaction', async () => (await w.node.read()).join() === 'b=b,a=a,c=c')
  log.write(['d'])
  await w.copy(log)
  assert.deepEqual([await w.node.read(), w.reports], [['b=b', 'a=a', 'c=c', 'd=d'], []])
})

describe('the group offsets that a link copies', () => {
  it('never exceed the end of the copied partition, and have no leader epoch', async () => {
    await using w = await world()
    const [log] = w.source.create('t') as [SourceLog]
    // All records have expired, and the group's offset is beyond the end.
    log.start = log.end = 100
    // The source's second partition is newer than its metadata.
    const offsets = [130, 5]
    w.source.groups.set('g', { state: 'Stable', offsets: { t: offsets } })
    void w.copier().run()
    await w.until('an offset', async () => (await w.committed()) !== undefined)
    const first = { partitionIndex: 0, committedOffset: 100, committedLeaderEpoch: -1, metadata: 'noted', errorCode: 0 }
    assert.deepEqual({ ...(await w.committed()) }, first)
    assert.equal(w.node.partition(1).logStartOffset, 100)
    log.write(Array(40).fill('x'))
    await w.until('the next offset', async () => (await w.committed())?.committedOffset === 130)
    assert.deepEqual(w.reports, [])
  })

  for (const [what, lag, expected] of [
    ['start a share group without lag at the log end, even if its start offset is lower', 0, 3],
    ['keep the start offset of a share group with an unfinished job', 1, 1],
  ] as const) {
    it(what, async () => {
      await using w = await world()
      const [log] = w.source.create('t') as [SourceLog]
      log.write(['a', 'b', 'c'])
      w.source.groups.set('q', { state: 'Empty', isShare: true, lag: () => lag, offsets: { t: [1] } })
      await catchUp(w.copier(), w.waiting)
      const asked = { groups: [{ groupId: 'q', topics: null }] }
      const { groups } = await w.member().ask(apis.describeShareGroupOffsets, 0, asked)
      assert.equal(groups[0]?.topics[0]?.partitions[0]?.startOffset, expected)
    })
  }

  it("do not skip a share group's record that arrives just after the source reported a lag of 0", async () => {
    await using w = await world()
    const [log] = w.source.create('t') as [SourceLog]
    const lag = () => {
      log.write(['new'])
      return 0
    }
    w.source.groups.set('q', { state: 'Empty', isShare: true, lag, offsets: { t: [0] } })
    const { source } = w.copier()
    await source.metadata(null)
    const all = () => true
    const { groups } = await readGroups(source, all, all)
    assert.equal(groups[0]?.offsets[0]?.offset, log.end - 1)
  })

  it('include the start offsets and configs of share groups', async () => {
    await using w = await world()
    const [log] = w.source.create('t') as [SourceLog]
    log.write(['a', 'b', 'c'])
    const configs = { 'share.isolation.level': 'read_committed' }
    w.source.groups.set('q', { state: 'Empty', isShare: true, configs, offsets: { t: [2] } })
    await catchUp(w.copier(), w.waiting)
    const { groups } = await w
      .member()
      .ask(apis.describeShareGroupOffsets, 0, { groups: [{ groupId: 'q', topics: null }] })
    assert.equal(groups[0]?.topics[0]?.partitions[0]?.startOffset, 2)
    const resources = [{ resourceType: 32, resourceName: 'q', configurationKeys: Object.keys(configs) }]
    const { results } = await w.member().ask(apis.describeConfigs, 4, { resources })
    assert.equal(results[0]?.configs[0]?.value, 'read_committed')
  })
})

describe('the promotion of a linked topic', () => {
  it("waits until the source's producers and consumers have stopped, and notices later records", async () => {
    await using w = await world()
    const [log] = w.source.create('t') as [SourceLog]
    const group = { state: 'Stable' as 'Stable' | 'Empty', offsets: { t: [0] } }
    w.source.groups.set('g', group)
    const copier = w.copier()
    const failsWhile = async (change: () => void, reason: RegExp) => {
      let isOver = false
      const rejected = assert.rejects(catchUp(copier, w.waiting), reason).finally(() => {
        isOver = true
      })
      for (; !isOver; await w.node.wait(200)) change()
      await rejected
      assert.equal(w.waits.length, 1)
      assert.match(w.waits.pop() ?? '', reason)
    }
    await failsWhile(() => log.write(['x']), /t-0 still gets records at the source/)
    await failsWhile(() => {}, /group g still has members/)
    group.state = 'Empty'
    await failsWhile(() => group.offsets.t.fill((group.offsets.t[0] as number) + 1), /group g still commits/)
    const caughtUp = await catchUp(copier, w.waiting)
    copier.close()
    await w.promote()
    assert.deepEqual(await lateRecords(copier, caughtUp), [])
    log.write(['late'])
    assert.match((await lateRecords(copier, caughtUp)).join(), /t-0 got offsets \d+ to \d+ at the source/)
    assert.equal(await w.copier().run(), 'stale')
    assert.equal(w.node.partition(1).highWatermark, log.end - 1)
  })

  it('notices late records at the source when it is repeated, even at offsets of its own abort markers', async () => {
    await using w = await world()
    const logs = w.source.create('t', 5) as [SourceLog, SourceLog, SourceLog, SourceLog, SourceLog]
    const [late, hidden, committed, aborted] = logs
    late.write(['one'])
    for (const log of logs.slice(1)) for (const id of [1, 2]) log.write(['open'], inTransaction(id))
    const first = w.copier()
    await catchUp(first, w.waiting)
    first.close()
    await w.promote()
    const repeat = async () => lateRecordsIn(w.copier().source, w.target, await w.promote())
    assert.deepEqual(await repeat(), [])
    for (const log of [late, hidden]) log.write(['late'])
    for (let i = 0; i < 3; i++) await w.produce()
    committed.endTransaction(1, true)
    aborted.endTransaction(2, false)
    w.source.topics.get('t')?.partitions.push(...w.source.create('u'))
    w.source.topics.get('u')?.partitions[0]?.write(['in a new partition', 'too'])
    assert.deepEqual(await repeat(), [
      't-0 has offsets 1 to 1 only at the source',
      't-1 has offsets 2 to 2 only at the source',
      't-2 has offsets 2 to 2 only at the source',
      't-5 has offsets 0 to 1 only at the source',
    ])
  })

  it('waits for jobs that queue workers still hold at a tidelog source', async () => {
    await using w = await world()
    w.source.create('t', 1, { 'tidelog.id.window.ms': '7200000' })[0]?.write(['job'])
    const group = { state: 'Empty' as const, isShare: true, offsets: { t: [0] }, locked: 1 }
    w.source.groups.set('q', group)
    const copier = w.copier()
    await assert.rejects(catchUp(copier, w.waiting), /group q still has locked jobs of t at the source/)
    group.locked = 0
    await catchUp(copier, w.waiting)
    // Apache Kafka would close the connection at a request that it does not know.
    delete w.source.topics.get('t')?.configs['tidelog.id.window.ms']
    group.locked = 1
    await catchUp(copier, w.waiting)
  })

  it('tells the operator what to do if either cluster lacks the topic', async () => {
    await using w = await world()
    await assert.rejects(catchUp(w.copier(), w.waiting), /lists no topic that matches.*--now/)
    const topics = [{ name: 't', sourceTopicId: 'a'.repeat(32) as TopicId, partitions: 1, configs: [] }]
    const link = { sourceClusterId: 'x', creates: false, replicationFactor: -1, ownConfigs: [], topics }
    assert.match((await w.member().ask(linkTopicsApi, 0, link)).topics[0]?.errorMessage ?? '', /tidelog link copy/)
  })

  it("keeps deduplicating by the source's job ids, but ignores ids that were copied from another topic", async () => {
    await using w = await world()
    const [log] = w.source.create('t', 1, { 'tidelog.id.window.ms': '7200000' }) as [SourceLog]
    const sourceId = w.source.topics.get('t')?.id as TopicId
    const batchOf = (id: string, topicId = sourceId) => {
      const record = { value: Buffer.from(id), headers: [[idHeader, Buffer.from(id)] as const] }
      return markedBatch(topicId, [record], { token: tokenOf(id), indexes: '0' }, w.node.time.nowMs())
    }
    const gateway = w.member().broker.gateway('User:ada')
    const add = async (id: string) =>
      (await gateway.addRecords('t', [{ value: Buffer.from(id), id }])).places[0]?.offset
    log.add(batchOf('early'))
    await w.copy(log)
    // The leader reads its ids for this job, before the copy is complete.
    assert.equal(await add('refused'), undefined)
    log.add(batchOf('late'))
    log.add(batchOf('foreign', 'b'.repeat(32) as TopicId))
    await w.copy(log)
    await w.promote()
    await w.node.write(batchOf('produced'))
    const offsets = []
    for (const id of ['early', 'late', 'foreign', 'produced']) offsets.push(await add(id))
    assert.deepEqual(offsets, [0, 1, 4, 5])
  })

  it("aborts open transactions and forgets the source's producers", async () => {
    await using w = await world({ 'transaction.state.log.num.partitions': '1' })
    const [log] = w.source.create('t') as [SourceLog]
    log.write(['committed'], inTransaction(1))
    log.endTransaction(1, true)
    log.write(['aborted'], inTransaction(2))
    log.endTransaction(2, false)
    log.write(['open'], inTransaction(2, 1))
    await w.copy(log)
    await w.member().ask(apis.findCoordinator, 4, { keyType: 1, coordinatorKeys: ['any'] })
    const topics = [{ name: 't', partitionIndexes: [0] }]
    const mark = async (producerId: number, producerEpoch: number) => {
      const markers = [{ producerId, producerEpoch, transactionResult: true, coordinatorEpoch: 0, topics }]
      const response = await w.member().ask(apis.writeTxnMarkers, 1, { markers })
      return errorIn(response.markers[0]?.topics[0]?.partitions[0])
    }
    assert.equal(await mark(2, 5), 'NONE')
    await w.node.wait(16_000)
    assert.deepEqual([w.node.partition(1).lastStableOffset, w.node.partition(1).highWatermark], [4, 5])

    assert.equal((await w.promote())[0]?.partitions[0]?.end, 6)
    assert.deepEqual(w.node.partition(1).producers(), [])
    // The same id, epoch and sequence number as the source's first batch, and an epoch below the source's.
    const sameAsCopied = { producerId: 1, producerEpoch: 5, baseSequence: 0 }
    assert.deepEqual(
      [await w.produce(sameAsCopied), await w.produce({ ...sameAsCopied, producerId: 2, producerEpoch: 0 })],
      [6, 7],
    )
    assert.equal(await mark(1, 5), 'NONE')
    await w.node.partition(1).seal()
    await w.node.cluster.stop(1)
    await w.node.cluster.restart(1)
    await w.until('a leader', () => w.node.partition(1)?.lastStableOffset === (9 as Offset))
    assert.equal(await w.produce(sameAsCopied), 6)
    assert.equal(await mark(1, 5), 'NONE')
    assert.deepEqual((await readCommitted(w.member(), 't')).values, ['committed', 'local', 'local'])
  })
})
