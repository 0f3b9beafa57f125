import assert from 'node:assert/strict'
import { test } from 'node:test'
import { brokerConfigList } from './broker-config-list.ts'
import { brokerConfigNames } from './config-definitions.ts'
import {
  brokerConfigs,
  checkTopicConfigs,
  conflictIn,
  parseBrokerConfigs,
  topicSettings,
  unusedConfigs,
} from './configs.ts'
import { type ConfigDefinition, topicConfigList } from './topic-config-list.ts'

const none: ReadonlyMap<string, string> = new Map()

function brokerErrors(set: Record<string, string>): readonly string[] {
  const parsed = parseBrokerConfigs(Object.entries(set))
  return parsed.ok ? [] : parsed.errors
}

function topicError(name: string, value: string | null): string | null {
  return checkTopicConfigs([[name, value]]).error
}

test('every default in the config tables is a valid value', () => {
  for (const row of topicConfigList as readonly ConfigDefinition[]) {
    assert.equal(topicError(row.name, row.default), null, row.name)
  }
  for (const row of brokerConfigList as readonly ConfigDefinition[]) {
    if (row.default !== null) assert.deepEqual(brokerErrors({ [row.name]: row.default }), [], row.name)
  }
  for (const row of topicConfigList) {
    for (const { name, default: value } of row.synonyms) {
      if (value !== null) assert.deepEqual(brokerErrors({ [name]: value }), [], name)
    }
  }
})

test('the config tables are sorted, have no duplicates, and document each config', () => {
  for (const table of [topicConfigList, brokerConfigList] as readonly (readonly ConfigDefinition[])[]) {
    const names = table.map(({ name }) => name)
    assert.deepEqual(names, [...new Set(names)].sort())
  }
  for (const { doc, name } of [...topicConfigList, ...brokerConfigList]) assert.match(doc, /\.$/, name)
})

test("a topic without overrides has Kafka's defaults", () => {
  assert.deepEqual(topicSettings(brokerConfigs(), none), {
    deletesOld: true,
    minDirtyRatio: 0.5,
    minCompactionLagMs: 0,
    maxCompactionLagMs: Number.MAX_SAFE_INTEGER,
    deleteRetentionMs: 86_400_000,
    compacts: false,
    compressionType: 'producer',
    gzipLevel: -1,
    zstdLevel: 3,
    segmentBytes: 1_073_741_824,
    segmentMs: 604_800_000,
    segmentJitterMs: 0,
    segmentRecords: 0,
    segmentWriter: 'sticky',
    retentionMs: 604_800_000,
    retentionBytes: -1,
    maxMessageBytes: 1_048_588,
    decompressedRecordBytesMax: 2_147_483_639,
    indexIntervalBytes: 4096,
    timestampType: 'CreateTime',
    timestampBeforeMaxMs: Number.MAX_SAFE_INTEGER,
    timestampAfterMaxMs: 3_600_000,
    minInsyncReplicas: 1,
    isMinInsyncSet: false,
    allowsUncleanElection: false,
    fileDeleteDelayMs: 60_000,
    flush: 'sync',
    isTiered: false,
    isCopyingOff: false,
    localRetentionMs: -2,
    localRetentionBytes: -2,
    idWindowMs: 3_600_000,
    keepResultsMs: 0,
    keepsHistory: false,
    acceptsResults: false,
    keptFor: [],
    queueHolds: { jobs: 'never', expiringFor: [], letters: false },
    allowsDelays: false,
    auditsReads: false,
    schemaValidation: null,
    table: null,
    allowsPriorities: false,
    acceptsDeadLetters: false,
  })
})

test('a topic config overrides the broker config, which overrides the default', () => {
  const broker = brokerConfigs({ 'log.segment.bytes': '2097152', 'message.max.bytes': '5000' })
  const settings = topicSettings(broker, new Map([['segment.bytes', '1048576']]))
  assert.equal(settings.segmentBytes, 1_048_576)
  assert.equal(settings.maxMessageBytes, 5000)
  assert.equal(settings.indexIntervalBytes, 4096)
})

test('a broker config in milliseconds overrides its synonym in minutes, which overrides the one in hours', () => {
  const retentionMs = (set: Record<string, string>) => topicSettings(brokerConfigs(set), none).retentionMs
  assert.equal(retentionMs({ 'log.retention.hours': '2' }), 7_200_000)
  assert.equal(retentionMs({ 'log.retention.hours': '2', 'log.retention.minutes': '3' }), 180_000)
  assert.equal(retentionMs({ 'log.retention.minutes': '3', 'log.retention.ms': '4' }), 4)
  assert.equal(retentionMs({ 'log.retention.hours': '-1' }), -1)
})

test('an invalid config value is refused with a message that says what is expected', () => {
  const sentences: [name: string, value: string, sentence: RegExp][] = [
    ['retention.ms', 'soon', /must be a whole number/],
    ['retention.ms', '', /must be a whole number/],
    ['retention.ms', '-2', /at least -1/],
    ['retention.ms', '9223372036854775808', /fit in 64 bits/],
    ['segment.bytes', '1048575', /at least 1048576/],
    ['segment.bytes', '2147483648', /fit in 32 bits/],
    ['segment.bytes', '1e9', /must be a whole number/],
    ['min.insync.replicas', '0', /at least 1/],
    ['message.timestamp.type', 'logappendtime', /one of CreateTime, LogAppendTime/],
    ['tidelog.flush', 'never', /one of sync, relaxed/],
    ['preallocate', 'yes', /true or false/],
    ['min.cleanable.dirty.ratio', '1.5', /at most 1/],
    ['cleanup.policy', 'delete,shred', /made of delete, compact/],
    ['compression.gzip.level', '0', /must not be 0/],
    ['compression.type', 'brotli', /one of uncompressed, zstd/],
    ['retention.ms', `1${' '.repeat(2_000)}`, /more than 1000 characters/],
  ]
  for (const [name, value, sentence] of sentences)
    assert.match(topicError(name, value) ?? '', sentence, `${name}=${value}`)
})

test('numbers in configs are parsed as Kafka parses them', () => {
  const settings = (value: string) => {
    const checked = checkTopicConfigs([['retention.ms', value]])
    assert.equal(checked.error, null)
    return topicSettings(brokerConfigs(), checked.error === null ? checked.configs : none).retentionMs
  }
  assert.equal(settings(' 1000 '), 1000)
  assert.equal(settings('+5'), 5)
  assert.equal(settings('9223372036854775807'), Number.MAX_SAFE_INTEGER)
})

test('a config for a feature that is unavailable accepts only its default', () => {
  assert.equal(topicError('remote.storage.enable', 'false'), null)
  assert.match(
    topicError('remote.storage.enable', 'true') ?? '',
    /remote.storage.enable cannot be changed.*tiered storage is not configured/,
  )
  assert.match(brokerErrors({ 'log.dirs': '/data' })[0] ?? '', /--data-dir/)
  assert.match(
    brokerErrors({ 'ssl.client.auth': 'required' })[0] ?? '',
    /cannot be changed from 'none': it is set at startup/,
  )
  assert.match(brokerErrors({ 'authorizer.class.name': 'Mine' })[0] ?? '', /Java classes cannot be loaded/)
  for (const name of ['kafka.security.authorizer.AclAuthorizer', 'kafka.security.auth.SimpleAclAuthorizer'])
    assert.deepEqual(brokerErrors({ 'authorizer.class.name': name }), [])
})

test('topic configs accept and refuse the same values as in Apache Kafka', () => {
  const max = '9223372036854775807'
  const answers: Readonly<Record<string, readonly [taken: readonly string[], refused: readonly string[]]>> = {
    'cleanup.policy': [
      ['', 'compact', 'delete, compact', 'compact,compact'],
      ['none', 'Compact'],
    ],
    'compression.gzip.level': [
      ['-1', '9'],
      ['0', '10'],
    ],
    'compression.lz4.level': [
      ['1', '17'],
      ['0', '18'],
    ],
    'compression.type': [
      ['lz4', 'uncompressed'],
      ['', 'LZ4', 'none'],
    ],
    'compression.zstd.level': [
      ['-131072', '22'],
      ['-131073', '23'],
    ],
    'delete.retention.ms': [
      ['0', '007', '+8'],
      ['', '-1', '1.5'],
    ],
    'file.delete.delay.ms': [['0'], ['-1']],
    'flush.messages': [['1', '10000'], ['0']],
    'flush.ms': [['0', '1000'], ['-1']],
    'follower.replication.throttled.replicas': [
      ['', '*', '0:1', '0:1, 1:1', '0:1,0:1'],
      ['none', '0:1:2', 'abc'],
    ],
    'index.interval.bytes': [['0'], ['-1']],
    'leader.replication.throttled.replicas': [['*', '0:1'], ['x']],
    'local.retention.bytes': [['-2', '-1', '1000'], ['-3']],
    'local.retention.ms': [['-2', '-1', '1000'], ['-3']],
    'max.compaction.lag.ms': [['1', max], ['0']],
    'max.decompressed.message.bytes': [
      ['1', '2147483639'],
      ['0', '2147483640'],
    ],
    'max.message.bytes': [['0'], ['-1']],
    'message.downconversion.enable': [[], ['true', 'false']],
    'message.timestamp.after.max.ms': [['0'], ['-1']],
    'message.timestamp.before.max.ms': [['0'], ['-1']],
    'message.timestamp.type': [['LogAppendTime'], ['createtime']],
    'min.cleanable.dirty.ratio': [
      ['0', '0.1', '1e-3', '1'],
      ['', '-0.1', '1.5', 'abc', 'Infinity'],
    ],
    'min.compaction.lag.ms': [['0', '9', max], ['-1']],
    'min.insync.replicas': [['1', '2', '5'], ['0']],
    preallocate: [['true', 'True'], ['yes']],
    'remote.copy.lag.bytes': [['-1', '0'], ['-2']],
    'remote.copy.lag.ms': [['-1', '0'], ['-2']],
    'remote.log.copy.disable': [['true', 'false'], ['']],
    'remote.log.delete.on.disable': [['true', 'false'], ['']],
    'remote.storage.enable': [['false'], ['true']],
    'retention.bytes': [['-100', '-1', '0'], ['']],
    'retention.ms': [['-1', '0'], ['-2']],
    'segment.bytes': [
      ['1048576', '2147483647'],
      ['14', '1048575', '2147483648'],
    ],
    'segment.index.bytes': [
      ['4', '1000000'],
      ['0', '3'],
    ],
    'segment.jitter.ms': [['0', '5'], ['-1']],
    'segment.ms': [['1'], ['0']],
    'unclean.leader.election.enable': [
      ['true', 'TRUE'],
      ['', 'yes'],
    ],
  }
  for (const [name, [taken, refused]] of Object.entries(answers)) {
    for (const value of taken) assert.equal(topicError(name, value), null, `${name}=${value}`)
    for (const value of refused) assert.notEqual(topicError(name, value), null, `${name}=${value}`)
  }
  const sinceKafka44 = 'errors.deadletterqueue.group.enable'
  for (const { name } of topicConfigList)
    assert.ok(name in answers || /^(?:tidelog|confluent)\./.test(name) || name === sinceKafka44, name)
})

test('a minimum compaction lag above the maximum is refused, whether set on the topic or the broker', () => {
  const lags = { 'min.compaction.lag.ms': '10', 'max.compaction.lag.ms': '5' }
  assert.match(conflictIn(brokerConfigs(), new Map(Object.entries(lags))) ?? '', /\(10\) is more than .*\(5\)/)
  const patient = brokerConfigs({ 'log.cleaner.min.compaction.lag.ms': '10' })
  assert.equal(conflictIn(patient, none), null)
  assert.match(conflictIn(patient, new Map([['max.compaction.lag.ms', '9']])) ?? '', /is more than/)
  const set = { 'log.cleaner.min.compaction.lag.ms': '10', 'log.cleaner.max.compaction.lag.ms': '5' }
  assert.match(brokerErrors(set)[0] ?? '', /is more than/)
})

test('flush.messages=1 or flush.ms=0 makes every write sync to disk, even with tidelog.flush=relaxed', () => {
  const flush = (...overrides: [string, string][]) =>
    topicSettings(brokerConfigs({ 'tidelog.flush': 'relaxed' }), new Map(overrides)).flush
  assert.equal(flush(), 'relaxed')
  assert.equal(flush(['flush.messages', '10000'], ['flush.ms', '1000']), 'relaxed')
  assert.equal(flush(['flush.messages', '1']), 'sync')
  assert.equal(flush(['flush.ms', '0']), 'sync')
  assert.equal(topicSettings(brokerConfigs({ 'log.flush.interval.messages': '1' }), none).flush, 'sync')
})

test("Kafka's tuning configs that tidelog does not use are accepted, and listed as having no effect", () => {
  const tuned = brokerConfigs({
    'num.io.threads': '8',
    'num.partitions': '3',
    'transaction.two.phase.commit.enable': 'false',
  })
  assert.deepEqual(Object.fromEntries(unusedConfigs(tuned)), {
    'requests are handled by one event loop': ['num.io.threads'],
    'two-phase commit is not supported yet': ['transaction.two.phase.commit.enable'],
  })
})

test('cleanup.policy can list delete, compact, both or neither', () => {
  const policies = (value: string) => {
    const { deletesOld, compacts } = topicSettings(brokerConfigs(), new Map([['cleanup.policy', value]]))
    assert.equal(topicError('cleanup.policy', value), null, value)
    return [deletesOld, compacts]
  }
  assert.deepEqual(policies('delete'), [true, false])
  assert.deepEqual(policies('compact'), [false, true])
  assert.deepEqual(policies('compact, delete'), [true, true])
  assert.deepEqual(policies(''), [false, false])
})

test('an unknown config name is refused with a suggestion of the most similar name', () => {
  assert.match(topicError('retention.msec', '1') ?? '', /did you mean retention.ms\?/)
  assert.match(
    brokerErrors({ 'auto.create.topic.enable': 'true' })[0] ?? '',
    /did you mean auto.create.topics.enable\?/,
  )
  assert.match(brokerErrors({ 'retention.ms': '1' })[0] ?? '', /did you mean log.retention.ms\?/)
  assert.equal(topicError('entirely.different', '1'), 'Unknown topic config name: entirely.different.')
  assert.ok((topicError('x'.repeat(30_000), '1') ?? '').length < 200)
})

test('a config without a value is refused', () => {
  assert.match(topicError('retention.ms', null) ?? '', /has no value/)
})

test('all invalid broker configs are reported at once', () => {
  assert.equal(brokerErrors({ 'num.partitions': '0', nonsense: '1', 'broker.rack': 'a' }).length, 2)
  assert.throws(() => brokerConfigs({ 'num.partitions': '0' }), /num.partitions/)
  assert.match(brokerErrors({ 'group.min.session.timeout.ms': '2000000' })[0] ?? '', /more than group.max.session/)
  assert.deepEqual(brokerErrors({ 'group.min.session.timeout.ms': '0' }), [])
  assert.match(brokerErrors({ 'offsets.topic.replication.factor': '32768' })[0] ?? '', /fit in 16 bits/)
})

test('the config names that --set accepts include the broker-level defaults for topics', () => {
  const names = brokerConfigNames()
  for (const name of ['log.retention.hours', 'num.partitions', 'tidelog.flush', 'message.max.bytes']) {
    assert.ok(names.includes(name), name)
  }
  assert.ok(!names.includes('retention.ms'))
})

test('broker configs are parsed into the typed settings that the broker uses', () => {
  const { settings } = brokerConfigs({
    'auto.create.topics.enable': 'FALSE',
    'num.partitions': '12',
    'broker.rack': 'cellar',
    'connections.max.idle.ms': '-1',
    'tidelog.cluster.write.once': 'false',
    'tidelog.commit.interval.ms': '0',
    'tidelog.journal.bytes': '67108864',
  })
  assert.equal(settings.autoCreateTopics, false)
  assert.equal(settings.partitionsDefault, 12)
  assert.equal(settings.rack, 'cellar')
  assert.equal(settings.connectionIdleMsMax, -1)
  assert.equal(settings.journalBytesMax, 67_108_864)
  assert.equal(settings.clusterWritesOnce, false)
  assert.equal(brokerConfigs().settings.clusterWritesOnce, true)
  assert.equal(settings.commitIntervalMs, 0)
  assert.equal(brokerConfigs().settings.commitIntervalMs, 4)
  assert.equal(brokerConfigs().settings.rack, null)
})

test("consumer groups have Kafka's default limits, except that the initial rebalance delay is 0", () => {
  const { settings } = brokerConfigs({ 'offsets.retention.minutes': '2' })
  assert.equal(settings.groupInitialRebalanceDelayMs, 0)
  assert.deepEqual([settings.groupMinSessionTimeoutMs, settings.groupMaxSessionTimeoutMs], [6_000, 1_800_000])
  assert.equal(settings.groupSizeMax, 2_147_483_647)
  assert.equal(settings.offsetMetadataBytesMax, 4096)
  assert.deepEqual([settings.offsetsRetentionMs, settings.offsetsRetentionCheckIntervalMs], [120_000, 600_000])
  assert.deepEqual([settings.offsetsTopicPartitions, settings.offsetsTopicReplicationFactor], [50, 3])
  assert.equal(settings.offsetsTopicSegmentBytes, 104_857_600)
})

test('a boolean config accepts TRUE as well as true', () => {
  const booleans = (brokerConfigList as readonly ConfigDefinition[]).filter(row => row.default === 'true')
  assert.ok(booleans.length > 2)
  const inCapitals = brokerConfigs(Object.fromEntries(booleans.map(({ name }) => [name, 'TRUE'])))
  assert.deepEqual(inCapitals.settings, brokerConfigs().settings)
})
