/** What a link does when its source has moved on without it, or has records that tidelog would not write. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ropeOf } from '../base/rope.ts'
import { readCommitted } from '../broker/testing/committed-reader.ts'
import { decompress } from '../platform/compute/decompress.ts'
import { messageCodecs } from '../platform/compute/message-codecs.ts'
import { copyOffsetsApi } from '../services/links/messages.ts'
import { apis } from '../wire/api-keys.ts'
import { buildBatch, updateBatchCrc } from '../wire/build-batch.ts'
import { kafkaErrors } from '../wire/kafka-errors.ts'
import { batchHeaderBytes, codecOfBatch, readBatchHeader } from '../wire/record-batch.ts'
import { readRecords } from '../wire/records.ts'
import { catchUp } from './promotion.ts'
import { type SourceLog, withoutEpoch } from './testing/model-source.ts'
import { oldMessages } from './testing/old-messages.ts'
import { inTransaction, world } from './testing/world.ts'
import { Verification } from './verify/verify.ts'

type World = Awaited<ReturnType<typeof world>>

async function restart(w: World): Promise<void> {
  await w.node.cluster.stop(1)
  await w.node.cluster.restart(1)
  await w.until('a leader', () => w.node.partition(1)?.isReady)
}

describe('when the source has deleted records that were not copied yet, a link', () => {
  it('continues, and never commits a transaction whose marker was deleted', async () => {
    await using w = await world()
    const [log] = w.source.create('t') as [SourceLog]
    log.write(['kept'])
    for (const id of [1, 2]) log.write(['aborted'], inTransaction(id))
    await w.copy(log)
    for (const id of [1, 2]) log.endTransaction(id, false)
    log.start = log.end
    await w.copy(log)
    log.write(['aborted too'], inTransaction(1, 1))
    await w.copy(log)
    log.endTransaction(1, false)
    log.write(['trimmed'])
    log.write(['first of a batch', 'committed'], inTransaction(1, 2))
    log.start = log.end - 1
    log.endTransaction(1, true)
    await w.copy(log)
    const values = ['kept', 'first of a batch', 'committed']
    assert.deepEqual(await readCommitted(w.member(), 't'), { values, end: log.end })
    assert.match(
      w.reports.join('\n'),
      /^t-0: the source deleted offsets 3 to 4 .*2 open transactions.*\nt-0: .* offsets 6 to 8 .*$/,
    )
  })

  /** The gap has one offset, and two transactions need an abort marker. */
  async function smallGap(w: World, name: string) {
    const [log] = w.source.create(name) as [SourceLog]
    log.write(['only in the copy'])
    for (const id of [1, 2]) log.write(['early'], inTransaction(id))
    await w.copy(log, name)
    log.endTransaction(2, false)
    log.start = log.end
    for (const id of [1, 2]) log.write([`late ${id}`], inTransaction(id, 1))
    for (const id of [1, 2]) log.endTransaction(id, true)
    return async function follow() {
      await w.copy(log, name)
      const read = await readCommitted(w.member(), name, w.node.partition(1, name).logStartOffset)
      assert.deepEqual(read, { values: ['late 1', 'late 2'], end: log.end })
    }
  }

  it('truncates the copy of a repartition topic if the gap is too small for the needed abort markers', async () => {
    await using w = await world()
    await (await smallGap(w, 'app-counts-repartition'))()
  })

  it('stops an ordinary topic if the gap is too small for abort markers, until an operator trims the copy', async () => {
    await using w = await world()
    const follow = await smallGap(w, 't')
    const copier = w.copier()
    void copier.run()
    await w.until('a report', () => w.reports.length > 0)
    copier.close()
    assert.match(w.reports.join(), /has stopped: .*only this copy has .* before offset 3/)
    assert.deepEqual((await readCommitted(w.member(), 't')).values, ['only in the copy'])
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, offset: 3 }] }]
    await w.member().ask(apis.deleteRecords, 2, { topics, timeoutMs: 5000 })
    await follow()
  })
})

describe('the linked copy of a consumer group', () => {
  it('follows an offset rewind at the source, unless the group has committed at the target', async () => {
    await using w = await world()
    w.source.create('t')[0]?.write(Array(100).fill('x'))
    const offsets = [100]
    w.source.groups.set('g', { state: 'Empty', offsets: { t: offsets } })
    w.source.groups.set('q', { state: 'Empty', isShare: true, offsets: { t: offsets } })
    const follow = async (offset: number) => {
      offsets[0] = offset
      const copier = w.copier()
      const { remarks } = await catchUp(copier, w.waiting).finally(() => copier.close())
      const shared = await w
        .member()
        .ask(apis.describeShareGroupOffsets, 0, { groups: [{ groupId: 'q', topics: null }] })
      return [
        (await w.committed())?.committedOffset,
        shared.groups[0]?.topics[0]?.partitions[0]?.startOffset,
        ...remarks,
      ]
    }
    await follow(100)
    await restart(w)
    assert.deepEqual(await follow(40), [40, 40])
    const late = { topicId: w.topic().id, partition: 0, offset: 10, metadata: '', replaces: 100 }
    await w.member().ask(copyOffsetsApi, 0, { groups: [{ groupId: 'g', isShare: false, offsets: [late] }] })
    assert.equal((await w.committed())?.committedOffset, 40)
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, committedOffset: 40, committedMetadata: 'noted' }] }]
    await w.member().ask(apis.offsetCommit, 8, { groupId: 'g', generationIdOrMemberEpoch: -1, memberId: '', topics })
    assert.match((await follow(20)).join(), /^40,20,group g keeps its offsets .* ahead of the source's/)
  })

  it("loses the ids of the source's topic, which would void it after a copy back to that cluster", async () => {
    await using w = await world()
    w.source.create('t')[0]?.write(['a', 'b'])
    w.source.groups.set('g', { state: 'Empty', offsets: { t: [2] }, metadata: 'tidelog east topic-id' })
    await catchUp(w.copier(), w.waiting)
    assert.equal((await w.committed())?.metadata, 'tidelog')
  })

  it('is not rewound while the group has members at the target', async () => {
    await using w = await world({ 'group.initial.rebalance.delay.ms': '0' })
    w.source.create('t')[0]?.write(['a', 'b'])
    const offsets = [2]
    w.source.groups.set('g', { state: 'Empty', offsets: { t: offsets } })
    const copier = w.copier()
    await catchUp(copier, w.waiting)
    const member = { memberId: '', protocolType: 'consumer', protocols: [{ name: 'range', metadata: Buffer.alloc(0) }] }
    await w
      .member()
      .ask(apis.joinGroup, 3, { groupId: 'g', sessionTimeoutMs: 60_000, rebalanceTimeoutMs: 60_000, ...member })
    offsets[0] = 1
    assert.match((await catchUp(copier, w.waiting)).remarks.join(), /^group g has members in this cluster/)
    assert.equal((await w.committed())?.committedOffset, 2)
  })

  it('keeps its offsets if the source deletes the group, and the link reports that once', async () => {
    await using w = await world()
    w.source.create('t')[0]?.write(['x'])
    w.source.groups.set('g', { state: 'Empty', offsets: { t: [1] } })
    void w.copier().run()
    await w.until('the offset', async () => (await w.committed()) !== undefined)
    // A source that does not respond has not lost its groups.
    w.source.stop()
    await w.node.wait(8000)
    w.source.start()
    assert.doesNotMatch(w.reports.splice(0).join(), /group g/)
    w.source.groups.delete('g')
    await w.node.wait(2000)
    assert.match(w.reports.join('\n'), /^group g has no offset for t-0 at the source.*$/)
    assert.deepEqual((await catchUp(w.copier(), w.waiting)).remarks, w.reports)
    assert.equal((await w.committed())?.committedOffset, 1)
  })
})

describe('a link from a compacted topic', () => {
  const compacted = (retentionMs: number) => ({ 'cleanup.policy': 'compact', 'delete.retention.ms': `${retentionMs}` })

  it('stops the partitions that may have missed tombstones, until their copy is deleted and made again', async () => {
    await using w = await world()
    const configs = compacted(86_400_000)
    const logs = w.source.create('t', 4, configs) as [SourceLog, SourceLog, SourceLog, SourceLog]
    for (const log of logs) log.write(['deleted'], { baseTimestamp: w.node.time.nowMs() + 1e9 })
    await w.copy(logs[0])
    configs['delete.retention.ms'] = '3000'
    await w.node.wait(3000)
    for (const log of logs.slice(0, 3)) log.batches = []
    logs[0].end++
    logs[1].write(['rest of a batch'], { lastOffsetDelta: 1 })
    logs[2].start = ++logs[2].end
    for (const log of logs) log.write(['later'])
    for (const retentionMs of ['3000', '86400000']) {
      configs['delete.retention.ms'] = retentionMs
      await restart(w)
      const copier = w.copier()
      await assert.rejects(catchUp(copier, w.waiting), /t-0 has stopped: .*tombstones.*delete the copy/)
      copier.close()
    }
    void w.copier().run()
    await w.until('the reasons', async () => (await w.link()).stopped.map(one => one.partition).join() === '0,1,2')
    assert.deepEqual(w.notes(), ['LINK_STOPPED'])
    await w.member().ask(apis.deleteTopics, 5, { topicNames: ['t'], timeoutMs: 1000 })
    await w.until('the new copy', () => w.node.partition(1)?.highWatermark === 3)
    await catchUp(w.copier(), w.waiting)
    assert.deepEqual(await w.node.read(), ['later=later'])
  })

  it('continues after a short outage, however old the records and the link are', async () => {
    await using w = await world()
    const [log] = w.source.create('t', 1, compacted(20_000)) as [SourceLog]
    log.write(['old'], { baseTimestamp: 1 })
    const copier = w.copier()
    void copier.run()
    await w.node.wait(25_000)
    copier.close()
    await restart(w)
    log.end++
    log.write(['new'])
    await w.copy(log)
    assert.deepEqual(w.reports, [])
  })

  it('blocks a promotion if compaction at the source removed the last batch, until a new record arrives', async () => {
    await using w = await world()
    const [log] = w.source.create('t', 1, compacted(86_400_000)) as [SourceLog]
    log.write(['removed'])
    await w.copy(log)
    log.batches = []
    const copier = w.copier()
    await assert.rejects(catchUp(copier, w.waiting), /returns no batch.*write a record/)
    log.write(['next'])
    await catchUp(copier, w.waiting)
  })

  it('copies messages of formats 0 and 1 at their offsets, across restarts and in small fetches', async () => {
    await using w = await world()
    const [log] = w.source.create('t', 1, compacted(86_400_000)) as [SourceLog]
    Object.assign(w.source.defaults, { 'retention.ms': '604800000', 'retention.bytes': '-1' })
    for (const [text, ...records] of oldMessages) {
      log.batches.push(Buffer.from(text, 'base64'))
      log.end = Number.parseInt(records.at(-1) ?? '', 10) + 1
      await w.copy(log)
    }
    log.write(['new'], { baseTimestamp: 7 })
    Object.assign(w.source.create('u', 1, compacted(0))[0] ?? {}, log)
    await catchUp(w.copier(200), w.waiting)
    const copied = await w.batches()
    assert.deepEqual([await w.batches('u'), w.reports], [copied, []])
    const batches = copied.map(hex => Buffer.from(`${hex.slice(0, 24)}00000000${hex.slice(24)}`, 'hex'))
    const records = batches.flatMap(batch => {
      const header = readBatchHeader(batch)
      const plain = decompress(codecOfBatch(header) ?? 'none', batch.subarray(batchHeaderBytes), 1000)
      return readRecords(header, ropeOf(plain)).map(one => `${one.offset} ${one.timestampMs} ${one.key}=${one.value}`)
    })
    const wanted = oldMessages.flatMap(([, ...texts]) => texts.map(text => text.replace(/\d{19}/, `${2 ** 53 - 1}`)))
    assert.deepEqual(records, [...wanted, '85 7 new=new'])
    assert.equal(batches[5]?.readBigInt64BE(35), 1_700_000_000_123_456_789n)
    const verification = new Verification({
      ...w.waiting,
      source: w.copier().source,
      target: w.target,
      codecs: messageCodecs,
      ignoredConfigs: [],
      hasTopic: () => true,
      hasGroup: () => true,
      onBytes() {},
      onFinding: ({ text }) => assert.fail(text),
    })
    await verification.run()
    assert.equal(verification.counts.get('t')?.equal, records.length)
  })
})

it('a link copies nanosecond timestamps unchanged, and they survive compaction and a restart', async () => {
  await using w = await world({ 'log.cleaner.backoff.ms': '100' })
  const [log] = w.source.create('t', 1, { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': '1000' }) as [SourceLog]
  log.write(['a', 'b'])
  const batch = buildBatch([{ key: 'a' }, { key: 'c', value: '1' }, { key: 'c', value: '2', timestampMs: 5 }])
  for (const at of [27, 35]) batch.writeBigInt64BE(1_700_000_000_123_456_789n, at)
  log.add(updateBatchCrc(batch))
  await w.copy(log)
  assert.deepEqual(await w.batches(), log.batches.map(withoutEpoch))
  await w.node.seal()
  await w.until('a compaction', async () => (await w.node.read()).join() === 'b=b,a=null,c=2')
  await restart(w)
  const found = await w.node.partition(1).findByTime(w.node.time.nowMs() + 1000)
  assert.partialDeepStrictEqual(found, { offset: 2, timestampMs: Number.MAX_SAFE_INTEGER })
  assert.match((await catchUp(w.copier(), w.waiting)).remarks.join(), /t has timestamps beyond 2\^53/)
})

it("a link copies the source's default timestamp limits to the topic if they differ from the target's", async () => {
  await using w = await world()
  const [log] = w.source.create('t') as [SourceLog]
  const names = ['after', 'before', 'difference'].map(part => `message.timestamp.${part}.max.ms`)
  const [after, before, difference] = names as [string, string, string]
  const any = '9223372036854775807'
  for (const [defaults, wanted] of [
    [{ [after]: '3600000', [before]: any }, [undefined, undefined]],
    [{ [after]: any, [before]: any, [difference]: any }, [any, undefined]],
    [{ [after]: any, [before]: any, [difference]: '5' }, ['5', '5']],
    [{ [difference]: any }, [any, undefined]],
    [{}, [any, undefined]],
  ] as const) {
    w.source.defaults = defaults
    await w.copy(log)
    assert.deepEqual([w.topic().configs.get(after), w.topic().configs.get(before)], wanted)
  }
  await w.promote()
  assert.equal(await w.produce({ baseTimestamp: w.node.time.nowMs() * 1000 }), 0)
  assert.equal(await w.produce({ baseTimestamp: w.node.time.nowMs() * 1e6 }), 'INVALID_TIMESTAMP')
})

it('a link copies the configs that a Redpanda topic inherits, and translates values that Kafka lacks', async () => {
  await using w = await world()
  const [log] = w.source.create('t') as [SourceLog]
  const inherited = { 'max.message.bytes': '20971520', 'message.timestamp.type': 'LogAppendTime' }
  const off = { 'cleanup.policy': 'none', 'delete.retention.ms': '-1', 'segment.ms': '-1' }
  w.source.defaults = { ...inherited, ...off, 'min.cleanable.dirty.ratio': '0.50' }
  await w.copy(log)
  const { configs, settings } = w.topic()
  assert.partialDeepStrictEqual(Object.fromEntries(configs), inherited)
  const deleteRetentionMs = 1000 * 365 * 86_400_000
  const segmentMs = Number.MAX_SAFE_INTEGER
  assert.partialDeepStrictEqual(settings, { deletesOld: false, deleteRetentionMs, segmentMs })
  assert.deepEqual([configs.has('min.cleanable.dirty.ratio'), w.reports], [false, []])
})

describe("the check before a link's promotion does not overlook a source group", () => {
  it("whose state is missing from the source's ListGroups response", async () => {
    await using w = await world()
    w.source.create('t')
    w.source.versionsMax.set(apis.listGroups, 3).set(apis.describeGroups, 1)
    w.source.groups.set('g', { state: 'Stable', offsets: { t: [0] } })
    const copier = w.copier()
    await assert.rejects(catchUp(copier, w.waiting), /group g still has members/)
    w.source.groups.set('g', { state: 'Empty', offsets: { t: [0] } })
    w.source.groupErrors.set(apis.describeGroups, kafkaErrors.NOT_COORDINATOR)
    await assert.rejects(catchUp(copier, w.waiting), /whether group g has members: NOT_COORDINATOR/)
    w.source.groupErrors.clear()
    assert.equal((await catchUp(copier, w.waiting)).groups.length, 1)
  })

  it('that has no coordinator', async () => {
    await using w = await world()
    for (const name of ['t', '__consumer_offsets']) w.source.create(name)
    w.source.offline.add('__consumer_offsets')
    const copier = w.copier()
    await assert.rejects(catchUp(copier, w.waiting), /some groups of the source have no coordinator/)
    w.source.offline.clear()
    await catchUp(copier, w.waiting)
  })

  it('that is excluded from the link and whose offsets the link is not authorized to read', async () => {
    await using w = await world()
    w.source.create('t')
    w.source.groups.set('g', { state: 'Stable', offsets: { t: [0] } })
    w.source.groupErrors.set(apis.offsetFetch, kafkaErrors.GROUP_AUTHORIZATION_FAILED)
    const copier = w.copier(undefined, () => false)
    assert.match((await catchUp(copier, w.waiting)).remarks.join(), /may leave out.*group g: GROUP_AUTH/)
  })
})

it('a link reports a promoted topic whose source topic got new records or was recreated', async () => {
  await using w = await world()
  const [log] = w.source.create('t') as [SourceLog]
  log.write(['one'])
  await w.copy(log)
  await w.promote()
  assert.equal(await w.copier().run(), 'promoted')
  log.write(['after', 'the way back'])
  assert.equal(await w.copier().run(), 'stale')
  assert.match(w.reports.join(), /t is stale.*t-0 has offsets 1 to 2 only at the source.*delete/)
  w.source.create('t')[0]?.write(['other'])
  assert.equal(await w.copier().run(), 'stopped')
  assert.match(w.reports.at(-1) ?? '', /created another of that name/)
})

it("a link's promotion names the groups whose offsets it would not copy", async () => {
  await using w = await world()
  const [log] = w.source.create('t') as [SourceLog]
  log.write(Array(10).fill('x'))
  const offsets = [4]
  w.source.groups.set('g', { state: 'Empty', offsets: { t: offsets } })
  const remarks = async (hasGroup?: () => boolean) => {
    const copier = w.copier(undefined, hasGroup)
    return (await catchUp(copier, w.waiting).finally(() => copier.close())).remarks.join()
  }
  assert.match(await remarks(() => false), /^group g reads t at the source, but --groups leaves it out$/)
  assert.equal(await remarks(), '')
  await w.promote()
  assert.equal(await remarks(), '')
  offsets[0] = 10
  const behind = /^group g is at offset 10 of t-0 at the source, and at 4 here.*group seek/
  assert.match(await remarks(), behind)
  await w.copier().run()
  assert.match(w.reports.join(), behind)
})
