/** Dynamic broker configs through the handlers and the real engine. Error codes, sources and synonyms are those of Apache Kafka 4.3.1. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseBrokerConfigs } from '../../config/configs.ts'
import { dynamicConfigsByName } from '../../config/dynamic-config-list.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { apis } from '../../wire/api-keys.ts'
import { alterConfigs, describeConfigs } from '../testing/config-client.ts'
import { startNode } from '../testing/engine-broker.ts'
import { batchOf, errorIn, testBroker } from '../testing/test-broker.ts'
import { timedCluster } from '../testing/timed-cluster.ts'

const topicSpec = { name: 't', partitions: 1, replicationFactor: 1, configs: new Map<string, string>() }

describe('dynamic broker configs of one node', () => {
  it('override static configs, are overridden by topic configs, and survive a crash', async () => {
    const set = { 'log.retention.hours': '100', 'message.max.bytes': '5000' }
    const disk = new MemoryDisk()
    {
      await using node = await startNode(disk, { set })
      await node.engine.createTopic(topicSpec)
      const produce = async (bytes: number) => {
        const partitionData = [{ index: 0, records: batchOf(['x'.repeat(bytes)], { baseTimestamp: Date.now() }) }]
        const request = { acks: -1, timeoutMs: 5000, topicData: [{ name: 't', partitionData }] }
        return errorIn((await node.ask(apis.produce, 9, request)).responses[0]?.partitionResponses[0])
      }
      assert.equal(await produce(6000), 'MESSAGE_TOO_LARGE')
      await alterConfigs(node, 'cluster', { 'message.max.bytes': '7000', 'log.retention.ms': '5000000' })
      assert.equal(await produce(6000), 'NONE')
      await alterConfigs(node, 1, { 'message.max.bytes': '3000', 'log.retention.ms': '6000000' })
      assert.equal(await produce(4000), 'MESSAGE_TOO_LARGE')
      await alterConfigs(node, { topic: 't' }, { 'max.message.bytes': '4500' })
      assert.equal(await produce(4000), 'NONE')
      await node.engine.saveMetadata()
      await alterConfigs(node, 1, { 'message.max.bytes': null })
    }
    await using node = await startNode(disk.kill(), { set })
    const retention =
      '2:log.retention.ms=6000000 3:log.retention.ms=5000000 4:log.retention.hours=100 5:log.retention.hours=168'
    const size = '3:message.max.bytes=7000 4:message.max.bytes=5000 5:message.max.bytes=1048588'
    const topic = await describeConfigs(node, { topic: 't' })
    const broker = await describeConfigs(node, 1)
    assert.equal(topic['retention.ms'], `6000000 from 2: ${retention}`)
    assert.equal(topic['max.message.bytes'], `4500 from 1: 1:max.message.bytes=4500 ${size}`)
    assert.equal(broker['log.retention.ms'], `6000000 from 2: ${retention}`)
    assert.equal(broker['message.max.bytes'], `7000 from 3: ${size}`)
    assert.deepEqual(await describeConfigs(node, 'cluster'), {
      'log.retention.ms': '5000000 from 3: 3:log.retention.ms=5000000',
      'message.max.bytes': '7000 from 3: 3:message.max.bytes=7000',
    })
    assert.equal(node.engine.topicByName('t')?.settings.retentionMs, 6_000_000)
  })

  it('are all replaced by AlterConfigs for the cluster default, which leaves per-broker values unchanged', async () => {
    const kafka = await testBroker()
    await alterConfigs(kafka, 'cluster', { 'log.roll.ms': '5000' })
    await alterConfigs(kafka, 1, { 'log.roll.ms': '6000' })
    const resources = [{ resourceType: 4, resourceName: '', configs: [{ name: 'background.threads', value: ' 7 ' }] }]
    assert.equal(
      errorIn((await kafka.ask(apis.alterConfigs, 2, { resources, validateOnly: false })).responses[0]),
      'NONE',
    )
    assert.deepEqual(await describeConfigs(kafka, 'cluster'), {
      'background.threads': '7 from 3: 3:background.threads=7',
    })
    assert.match((await describeConfigs(kafka, 1))['log.roll.ms'] ?? '', /^6000 from 2/)
  })

  it('start from the default list when IncrementalAlterConfigs appends to an unset config', async () => {
    const kafka = await testBroker()
    const resources = [
      {
        resourceType: 4,
        resourceName: '',
        configs: [{ name: 'log.cleanup.policy', configOperation: 2, value: 'compact' }],
      },
    ]
    await kafka.ask(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
    assert.match((await describeConfigs(kafka, 'cluster'))['log.cleanup.policy'] ?? '', /^delete,compact from 3/)
  })

  it('stay unchanged if one config of the request is invalid, and the error explains the problem', async () => {
    const kafka = await testBroker()
    const refusals = [
      [
        'cluster',
        'log.retention.hours',
        '5',
        /^INVALID_REQUEST: Cannot update these configs dynamically: \[log.retention.hours\]. Set log.retention.ms instead/,
      ],
      [1, 'num.partitions', '3', /^INVALID_REQUEST: Cannot update .* --set num.partitions=VALUE/],
      [1, 'node.id', '3', /^INVALID_REQUEST: Cannot update .* --node-id N/],
      [1, 'listener.name.a.max.connections', '9', /^INVALID_REQUEST: .* Set max.connections instead/],
      [1, 'listener.name.a.ssl.keystore.password', 'hush', /^INVALID_REQUEST: (?!.*hush).* overwrite its files/],
      [1, 'log.retention.mss', '3', /^INVALID_REQUEST: .*did you mean log.retention.ms\?/],
      [1, 'message.max.bytes', 'x', /^INVALID_REQUEST: Invalid value 'x'/],
      [1, 'background.threads', 'x', /^INVALID_REQUEST: Invalid value 'x'/],
      [1, 'leader.replication.throttled.rate', '-1', /^INVALID_REQUEST: .* at least 0/],
      ['cluster', 'max.connections.per.ip', '0', /^INVALID_REQUEST: .* at least 2/],
      [1, 'min.insync.replicas', '2', /^INVALID_CONFIG: Broker-level min.insync.replicas cannot be altered/],
      ['cluster', 'sasl.kerberos.min.time.before.relogin', '2', /^INVALID_REQUEST: .* broker id must be specified/],
    ] as const
    for (const [target, name, value, message] of refusals) {
      await assert.rejects(alterConfigs(kafka, target, { 'log.roll.ms': '5000', [name]: value }), { message })
    }
    assert.equal(kafka.storage.brokerConfigs.stored.version, 0)
  })

  it('suggest the --set flag for a read-only config only if the broker accepts it at startup', async () => {
    const kafka = await testBroker()
    let advised = 0
    for (const [name, shown] of Object.entries(await describeConfigs(kafka, 1))) {
      const value = shown.slice(0, shown.indexOf(' from '))
      if (dynamicConfigsByName.has(name)) continue
      const refusal = await alterConfigs(kafka, 1, { [name]: value }).then(() => assert.fail(name), String)
      if (!refusal.includes('--set')) continue
      advised++
      assert.ok(parseBrokerConfigs([[name, value]]).ok, name)
    }
    assert.ok(advised > 20)
    assert.ok(parseBrokerConfigs([['leader.replication.throttled.rate', '5']]).ok, 'an earlier release advised this')
  })

  it('are refused where they would conflict with the configs of a topic', async () => {
    const kafka = await testBroker()
    await kafka.storage.createTopic({
      ...topicSpec,
      configs: new Map([
        ['remote.storage.enable', 'true'],
        ['local.retention.ms', '9000'],
      ]),
    })
    await assert.rejects(
      alterConfigs(kafka, 'cluster', { 'log.retention.ms': '8000' }),
      /topic t on node 1: local.retention.ms/,
    )
    await assert.rejects(
      alterConfigs(kafka, 1, { 'log.retention.ms': '8000' }),
      /topic t on node 1: local.retention.ms/,
    )
    await alterConfigs(kafka, 1, { 'log.retention.ms': '9000' })
  })
})

describe('dynamic broker configs in a cluster', () => {
  it('lose no change when all nodes alter them concurrently', async () => {
    await using timed = await timedCluster(3)
    const { cluster } = timed
    await timed.create(3)
    const names = ['log.roll.ms', 'log.retention.ms', 'log.retention.bytes']
    await Promise.all(
      cluster.running.flatMap(id => [
        alterConfigs(cluster.node(id), 'cluster', { [names[id - 1] as string]: '900000' }),
        alterConfigs(cluster.node(id), id, { 'message.max.bytes': `${id}000` }),
      ]),
    )
    await cluster.stop(2)
    await cluster.replaceDisk(2)
    for (const id of cluster.running) {
      assert.deepEqual(Object.keys(await describeConfigs(cluster.node(id), 'cluster')), names.toSorted())
      const { maxMessageBytes, retentionMs } = cluster.node(id).engine.topicByName('t')?.settings ?? {}
      assert.deepEqual([maxMessageBytes, retentionMs], [id * 1000, 900_000])
    }
  })

  it('can be removed through a node that has not received them yet', async () => {
    await using timed = await timedCluster(3)
    const { cluster } = timed
    const controller = cluster.node(1).engine.node.leader as number
    const lagging = cluster.running.find(id => id !== controller) as number
    cluster.drops = (to, message) => to === lagging && message.type === 'raft'
    await alterConfigs(cluster.node(controller), 'cluster', { 'log.retention.ms': '1000' })
    const removed = alterConfigs(cluster.node(lagging), 'cluster', { 'log.retention.ms': null })
    await timed.wait(200)
    cluster.drops = () => false
    await removed
    assert.deepEqual(await describeConfigs(cluster.node(controller), 'cluster'), {})
  })

  it('take effect for retention, min.insync.replicas and unclean leader election', async () => {
    await using timed = await timedCluster(3, { retentionCheckMs: 200 })
    await timed.create(3)
    await timed.append('k', 'v')
    await timed.seal()
    const node = timed.cluster.node(2)
    const replication = () => node.engine.node.metadata.topicNamed('t')?.replication
    await timed.wait(1500)
    assert.deepEqual([await timed.read(), replication()?.minInsync, replication()?.uncleanSeal], [['k=v'], 2, false])
    await alterConfigs(node, 'cluster', {
      'log.retention.ms': '1000',
      'min.insync.replicas': '1',
      'unclean.leader.election.enable': 'true',
    })
    await timed.until('the record is deleted', () => timed.partition(timed.leader()).logStartOffset === 1)
    await timed.until(
      'the replication follows',
      () => replication()?.minInsync === 1 && replication()?.uncleanSeal === true,
    )
    await alterConfigs(node, 'cluster', { 'min.insync.replicas': null, 'unclean.leader.election.enable': null })
    await timed.until('it is as before', () => replication()?.minInsync === 2 && replication()?.uncleanSeal === false)
  })

  it('apply a shorter log.cleaner.backoff.ms at once, even while the log cleaner is backing off', async () => {
    await using timed = await timedCluster(1, { set: { 'log.cleaner.backoff.ms': '86400000' } })
    await timed.create(1, { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' })
    for (const values of [['1', '2'], ['3'], ['4']]) {
      for (const value of values) await timed.append(value < '3' ? 'k' : value, value)
      await timed.seal()
    }
    await timed.wait(1000)
    assert.equal((await timed.read())[0], 'k=1')
    await alterConfigs(timed.cluster.node(1), 1, { 'log.cleaner.backoff.ms': '100' })
    await timed.until('it is compacted', async () => (await timed.read())[0] === 'k=2', 5000)
  })
})
