import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ropeOf } from '../../base/rope.ts'
import { messageCodecs as codecs } from '../../platform/compute/message-codecs.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { type BatchOptions, buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import { readMarker } from '../../wire/control-batch.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { readBatchHeader, transactionalBit } from '../../wire/record-batch.ts'
import { type Connection, RemoteCluster } from '../remote-cluster.ts'
import { type SourceLog, sourceAddress } from '../testing/model-source.ts'
import { inTransaction, world } from '../testing/world.ts'
import { Verification, type VerifyOptions } from './verify.ts'

/** What a broker derives from the log for `read_committed`, which the model leaves out. */
function transactionsOf({ batches, start, end }: SourceLog) {
  const open = new Map<number, number>()
  const aborted: { producerId: number; firstOffset: number; lastOffset: number }[] = []
  for (const batch of batches.filter(one => one[16] === 2)) {
    const header = readBatchHeader(batch)
    const { producerId, baseOffset, attributes } = header
    const marker = readMarker(header, ropeOf(batch))
    const firstOffset = open.get(producerId) ?? baseOffset
    if (marker?.isCommit === false) aborted.push({ producerId, firstOffset, lastOffset: baseOffset })
    if (marker !== null) open.delete(producerId)
    else if (attributes & transactionalBit) open.set(producerId, firstOffset)
  }
  return { aborted, stable: Math.max(start, Math.min(end, ...open.values())) }
}

/** A topic whose records are not copied yet. Offset 4 is aborted, 6 is committed, and 8 deletes the key c. */
async function scene(policy = 'delete') {
  const w = await world()
  const configs: Record<string, string> = {
    'cleanup.policy': policy,
    'retention.ms': '3600000',
    'retention.bytes': '-1',
  }
  const [log] = w.source.create('t', 1, configs) as [SourceLog]
  const baseTimestamp = Math.floor(w.node.time.nowMs())
  const compression = { codec: 'gzip', compress: (bytes: Buffer) => codecs.compress('gzip', null, bytes) } as const
  const batch = (records: RecordDraft[], options: BatchOptions = {}) =>
    buildBatch(records, { baseTimestamp, compression, ...options })
  const keyed = (keys: string) => [...keys].map(key => ({ key, value: key }))
  for (const keys of ['ab', 'c', 'd']) log.add(batch(keyed(keys)))
  for (const [i, key] of ['d', 'a'].entries()) {
    log.add(batch(keyed(key), inTransaction(9, i)))
    log.endTransaction(9, key === 'a')
  }
  log.add(batch([{ key: 'c', value: null }]))
  log.add(batch(keyed('z')))
  const offsets = [3]
  w.source.groups.set('g', { state: 'Empty', offsets: { t: offsets } })
  const faults = { onResponse(_api: Api, _response: object) {} }

  const connect = async () => {
    const inner = w.source.connect()
    const ask = async (api: Api, version: number, request: Body<typeof apis.fetch.request>) => {
      const response = (await inner.ask(api, version, request as never)) as object
      const { aborted, stable } = transactionsOf(log)
      const isCommitted = request.isolationLevel === 1
      if (api === apis.listOffsets && isCommitted) Object.assign(partitionIn(response), { offset: stable })
      if (api === apis.fetch) {
        const { fetchOffset } = partitionIn(request) as { fetchOffset: number }
        const { records } = partitionIn(response) as { records: { chunks: Buffer[] } }
        const bytes = Buffer.concat(records.chunks)
        const firstOpen = isCommitted ? log.batches.find(one => one.readInt32BE(4) === stable) : undefined
        const cut = firstOpen === undefined ? -1 : bytes.indexOf(firstOpen)
        Object.assign(partitionIn(response), {
          lastStableOffset: stable,
          abortedTransactions: aborted.filter(one => isCommitted && one.lastOffset >= fetchOffset),
          records: ropeOf(cut < 0 ? bytes : bytes.subarray(0, cut)),
        })
      }
      faults.onResponse(api, response)
      return response
    }
    return { ask, close() {} } as Connection
  }
  const remove = (...baseOffsets: number[]) => {
    log.batches = log.batches.filter(one => !baseOffsets.includes(readBatchHeader(one).baseOffset))
  }
  return {
    ...w,
    log,
    configs,
    offsets,
    faults,
    remove,
    replace(baseOffset: number, records: RecordDraft[], options: BatchOptions = {}) {
      log.batches = log.batches.map(one =>
        readBatchHeader(one).baseOffset === baseOffset ? batch(records, { baseOffset, ...options }) : one,
      )
    },
    /** Copies the topic and the group, but for these batches. */
    async copyWithout(...baseOffsets: number[]) {
      const all = log.batches
      remove(...baseOffsets)
      const copier = w.copier()
      void copier.run()
      await w.node.wait(2000)
      copier.close()
      await w.node.wait(700)
      log.batches = all
    },
    async trimCopy(offset: number) {
      const topics = [{ name: 't', partitions: [{ partitionIndex: 0, offset }] }]
      const response = await w.member().ask(apis.deleteRecords, 2, { topics, timeoutMs: 5000 })
      assert.partialDeepStrictEqual(partitionIn(response), { errorCode: 0 })
    },
    async verify(more: Partial<VerifyOptions> = {}) {
      const findings: string[] = []
      const source = new RemoteCluster({ name: 'the source', bootstrap: [sourceAddress], connect, clock: w.node.time })
      const verification = new Verification({
        ...w.waiting,
        source,
        target: w.target,
        codecs,
        ignoredConfigs: [],
        onBytes() {},
        hasTopic: () => true,
        hasGroup: () => true,
        ...more,
        onFinding: ({ kind, text }) => void findings.push(`${kind} ${text}`),
      })
      await verification.run()
      return { findings: findings.join('\n'), ...verification.counts.get('t') }
    },
  }
}

function partitionIn(body: object): object {
  const { topics, responses = topics } = body as Record<string, { partitions: object[] }[]>
  return responses?.[0]?.partitions[0] ?? assert.fail()
}

type Scene = Awaited<ReturnType<typeof scene>>
interface Case {
  readonly policy?: string
  /** The batches that the link misses. */
  readonly missed?: readonly number[]
  readonly before?: (s: Scene) => unknown
  readonly after?: (s: Scene) => unknown
}

/** Each case runs with whole responses, and with the least memory: a batch for each fetch, and a pass for each key. */
function check(name: string, { policy, missed = [], before, after }: Case, expected: RegExp | object): void {
  it(name, async () => {
    await using s = await scene(policy)
    await before?.(s)
    await s.copyWithout(...missed)
    await after?.(s)
    for (const limits of [{ fetchBytesMax: 1, keyBytesMax: 1 }, {}]) {
      const result = await s.verify(limits)
      if (expected instanceof RegExp) assert.match(result.findings, expected)
      else assert.deepEqual(result, { ...result, findings: '', ...expected })
    }
  })
}

const policy = 'compact'
const onFetch = (change: (partition: object, s: Scene) => unknown) => (s: Scene) => {
  s.faults.onResponse = (api, response) => void (api === apis.fetch && change(partitionIn(response), s))
}
const openTransaction = (s: Scene) => s.log.write(['z'], inTransaction(11))

describe('link verify accepts', () => {
  check(
    'an exact copy with an open transaction',
    { before: openTransaction },
    { equal: 9, compacted: 0, isLonger: false },
  )
  check(
    'a source whose log start offset is inside a batch',
    { after: s => Object.assign(s.log, { start: 1 }) },
    { equal: 7, isLonger: true },
  )
  check(
    'a source that was empty from the start',
    { before: s => Object.assign(s.log, { start: 2 ** 32, end: 2 ** 32, batches: [] }) },
    { equal: 0, isLonger: false },
  )
  check(
    'a deletion of records during the verification',
    { after: onFetch((_, s) => Object.assign(s.log, { start: 8 })) },
    { isLonger: true },
  )
  check(
    'retention by time at the target',
    { before: s => Object.assign(s.configs, { 'retention.ms': '50000' }), after: s => s.trimCopy(3) },
    { equal: 5, expired: 3 },
  )
  check(
    'retention by size at the target',
    { before: s => Object.assign(s.configs, { 'retention.bytes': '300' }), after: s => s.trimCopy(3) },
    { expired: 3 },
  )
  check('compaction at the target', { policy, missed: [2, 4, 5, 8] }, { equal: 5, compacted: 3 })
  check(
    'compaction at the source',
    { policy, after: s => [s.remove(2, 4, 5, 8), s.replace(0, [{ key: 'b', value: 'b', offsetDelta: 1 }])] },
    { equal: 4, compacted: 4 },
  )
  check(
    'a promotion, after which both sides abort a transaction and the copy grows',
    {
      before: openTransaction,
      async after(s) {
        await s.promote()
        await s.produce()
        s.log.endTransaction(11, false)
      },
    },
    { equal: 9 },
  )

  it('a source that keeps changing while the link runs', async () => {
    await using s = await scene(policy)
    s.source.latencyMs = 20
    void s.copier().run()
    await s.node.wait(2000)
    let responses = 0
    s.faults.onResponse = () => {
      s.log.batches.pop()
      s.log.write(['z'])
      s.offsets[0] = s.log.end
      if (++responses % 13 === 0) s.log.leaderEpoch++
    }
    const { findings, compacted = 0 } = await s.verify({ fetchBytesMax: 1, timeoutMs: 30_000 })
    assert.equal(findings, '')
    assert.ok(compacted > 0 && s.waits.length > 0)
  })

  it('a topic and a partition that the running link has not found yet', async () => {
    await using s = await scene()
    void s.copier().run()
    await s.node.wait(2000)
    s.source.create('u', 1, s.configs)
    s.source.topics.get('t')?.partitions.push(s.log)
    assert.partialDeepStrictEqual(await s.verify({ hasGroup: () => false }), { findings: '', partitions: 2 })
  })

  it('a difference in a config that it is told to ignore', async () => {
    await using s = await scene()
    await s.copyWithout()
    s.configs['retention.ms'] = '5'
    assert.equal((await s.verify({ ignoredConfigs: ['retention.ms'] })).findings, '')
  })
})

describe('link verify finds', () => {
  const changes: RecordDraft[] = [{ key: 'x' }, { value: 'x' }, { timestampMs: 5 }, { headers: [['h', '']] }]
  for (const change of changes)
    check(
      `a record with different ${Object.keys(change)}`,
      { policy, after: s => s.replace(3, [{ key: 'd', value: 'd', ...change }]) },
      /^different t-0: offset 3 has another record/,
    )
  check('a missing record', { missed: [2] }, /^different t-0: offset 2 is only in the source$/)
  check('an extra record', { after: s => s.remove(2) }, /^different t-0: offset 2 is only in the copy$/)
  check(
    'records that were deleted from the copy before their retention ended',
    { before: s => Object.assign(s.configs, { 'retention.bytes': '9000' }), after: s => s.trimCopy(3) },
    /^different t-0: offset 0 is only in the source$/,
  )
  check(
    'a copy that stays behind',
    { after: s => s.log.write(['y']) },
    /^different .*ends at offset 11, and the copy at 10$/,
  )
  check(
    'a source that lost its last records',
    { after: s => s.log.truncate(9) },
    /^different .*ends at offset 9, and the copy at 10$/,
  )
  check(
    'a key that the copy lacks, although a later aborted record has that key',
    { policy, missed: [3] },
    /^different .*offset 3 has that value in the source, and none in the copy$/,
  )
  check(
    'a stale value',
    { policy, missed: [6] },
    /^different .*offset 6 has that value in the source, and the value of offset 0 in the copy$/,
  )
  check('a missed tombstone', { policy, missed: [8] }, /^different .*offset 2 has that value in the copy, and none/)
  check(
    'a missed tombstone that the source has removed',
    { policy, missed: [8], after: s => s.remove(2, 8) },
    /^different .*offset 2 has that value in the copy, and none/,
  )
  check(
    'an aborted record that became committed',
    { policy, missed: [5] },
    /^different t-0: offset 4 is aborted in the source, and committed in the copy$/,
  )
  check(
    'an aborted record that became committed, after the source has removed it',
    { policy, missed: [5], after: s => s.remove(4, 5) },
    /^different .*offset 4 has that value in the copy/,
  )
  check(
    'a transaction that stays open in the copy',
    { policy, missed: [7] },
    /^different .*offset 6 is open only in the copy/,
  )
  check(
    'a record that the source got after the promotion',
    { policy, after: s => s.promote().then(() => s.log.write(['y'])) },
    /^different t-0: offset 10 is only in the source$/,
  )
  check(
    'a transaction that the source committed after the promotion',
    { before: openTransaction, after: s => s.promote().then(() => s.log.endTransaction(11, true)) },
    /^different t-0: offset 10 is committed in the source, and aborted/,
  )
  for (const offset of [2, 4])
    check(
      `a group whose offset differs (${offset} at the source)`,
      { after: s => s.offsets.fill(offset) },
      /^different group g: t-0 is at \d in the source, and at 3 here$/,
    )
  for (const isShare of [false, true])
    check(
      `a missing ${isShare ? 'share ' : ''}group`,
      { after: s => s.source.groups.set('h', { state: 'Empty', isShare, offsets: { t: [0] } }) },
      /^different group h: .*has no offset here$/,
    )
  check(
    'the finished jobs of a share group that may run again',
    { before: s => s.source.groups.set('q', { state: 'Empty', isShare: true, lag: () => 1, offsets: { t: [0] } }) },
    /^note group q: about \d+ finished jobs may run again here/,
  )
  check(
    'a group that only the copy has',
    { after: s => s.source.groups.clear() },
    /^note group g has offsets only here/,
  )
  check(
    'a different config',
    { after: s => Object.assign(s.configs, { 'retention.ms': '5' }) },
    /^different t: retention.ms is 5 in the source, and 3600000 here$/,
  )
  check(
    'a different config, but ignores configs for tables and schema validation',
    {
      after: s =>
        Object.assign(s.configs, {
          'tidelog.table': 'true',
          'confluent.value.schema.validation': 'true',
          'retention.ms': '5',
        }),
    },
    /^different t: retention.ms is 5 in the source, and 3600000 here$/,
  )
  check(
    'a config that only the copy has',
    { after: s => delete s.configs['retention.ms'] },
    /^different t: retention.ms is not set/,
  )
  check(
    'a different inherited config',
    { after: s => Object.assign(s.source.defaults, { 'max.message.bytes': '5' }) },
    /^different t: max.message.bytes is 5 in the source, and 1048588 here$/,
  )
  check(
    'a different inherited config of a share group',
    {
      before: s => s.source.groups.set('q', { state: 'Empty', isShare: true, offsets: { t: [0] } }),
      after: s =>
        Object.assign(s.source.groupDefaults, {
          'share.delivery.count.limit': '9',
          'consumer.session.timeout.ms': '9',
        }),
    },
    /^different group q: share.delivery.count.limit is 9 in the source, and 5 here$/,
  )
  check(
    'a missing partition',
    { after: s => s.source.topics.get('t')?.partitions.push(s.log) },
    /^different t: the partition count is 2/,
  )
  check('a missing topic', { after: s => s.source.create('u') }, /^different u: it has no copy$/)
  check('a deleted topic', { after: s => s.source.topics.clear() }, /^different t: the source does not list it$/)
  check(
    'a copy from another cluster',
    { after: s => Object.assign(s.source, { clusterId: 'other' }) },
    /^different t: it is a copy from another cluster/,
  )
})

describe('link verify reports that it cannot compare', () => {
  check(
    'a limit that the source does not describe',
    { before: s => delete s.source.defaults['max.message.bytes'] },
    /^unknown t: the source does not describe max.message.bytes, which is 1048588 here$/,
  )
  check(
    'records that it is not authorized to read',
    { after: onFetch(one => Object.assign(one, { errorCode: kafkaErrors.TOPIC_AUTHORIZATION_FAILED })) },
    /^unknown t-0: .*TOPIC_AUTHORIZATION_FAILED$/,
  )
  check(
    'records that the source never returns',
    { after: onFetch(one => Object.assign(one, { records: null })) },
    /^unknown t-0: the source does not return offset 0$/,
  )
  check(
    'a corrupt batch',
    { after: s => s.log.batches[1]?.fill(7, 61) },
    /^unknown t-0: .*unreadable batch at offset 2/,
  )
  check('a source that stops', { after: onFetch((_, s) => s.source.stop()) }, /^unknown all that is left/m)
  for (const failing of [apis.listOffsets, apis.describeConfigs, apis.listGroups, apis.offsetFetch]) {
    const onResponse = (api: Api) => assert.notEqual(api.name, failing.name, 'closed')
    check(`if ${failing.name} fails`, { after: s => Object.assign(s.faults, { onResponse }) }, /^unknown .*closed$/)
  }
})
