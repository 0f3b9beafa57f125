/** Group configs through the handlers, the functions for code inside the broker, and the real engine. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { brokerConfigs } from '../../config/configs.ts'
import { groupConfig } from '../../config/group-configs.ts'
import { configuredGroupsMax } from '../../engine/api/group-config-api.ts'
import { groupConfigOf, setGroupConfigs } from '../../engine/api/group-configs.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { featuresOf } from '../request/features.ts'
import { alterConfigs, describeConfigs } from '../testing/config-client.ts'
import { startNode } from '../testing/engine-broker.ts'
import { testBroker } from '../testing/test-broker.ts'
import { timedCluster } from '../testing/timed-cluster.ts'

const g = { group: 'g' }
const limit = 'share.delivery.count.limit'
const configs = brokerConfigs()

describe('group configs', () => {
  it("override the broker's defaults and survive a crash", async () => {
    const set = { [`group.${limit}`]: '7' }
    const disk = new MemoryDisk()
    {
      await using node = await startNode(disk, { set })
      assert.equal((await describeConfigs(node, g))[limit], `7 from 4: 4:group.${limit}=7 5:group.${limit}=5`)
      await alterConfigs(node, g, { [limit]: '8' }, { validateOnly: true })
      await alterConfigs(node, g, { [limit]: null })
      await alterConfigs(node, g, { [limit]: '8' })
      await node.engine.saveMetadata()
      await alterConfigs(node, g, { 'tidelog.share.order': 'key' })
    }
    await using node = await startNode(disk.kill(), { set })
    const described = await describeConfigs(node, g)
    assert.equal(described[limit], `8 from 8: 8:${limit}=8 4:group.${limit}=7 5:group.${limit}=5`)
    assert.equal(described['tidelog.share.order'], 'key from 8: 8:tidelog.share.order=key')
    assert.equal(described['share.auto.offset.reset'], 'latest from 5: ')
    const listed = async () => (await node.ask(apis.listConfigResources, 1, { resourceTypes: [32] })).configResources
    assert.deepEqual(
      (await listed()).map(one => one.resourceName),
      ['g'],
    )
    await node.ask(apis.alterConfigs, 2, {
      resources: [{ resourceType: 32, resourceName: 'g', configs: [] }],
      validateOnly: false,
    })
    assert.deepEqual(await listed(), [])
  })

  it('stay unchanged if one config of the request is invalid, and the error gives the reason', async () => {
    const kafka = await testBroker({ 'group.share.min.session.timeout.ms': '1' })
    const refusals = [
      ['share.delivery.count.limi', '3', /did you mean share.delivery.count.limit/],
      [limit, '1001', /at most 1000 \(the broker's group.share.max.delivery.count.limit\)/],
      ['share.record.lock.duration.ms', '99', /at least 100/],
      ['consumer.session.timeout.ms', '6000', /group.consumer.min.session.timeout.ms/],
      ['streams.num.standby.replicas', '3', /group.streams.max.standby.replicas/],
      ['share.session.timeout.ms', '5000', /must be greater than share.heartbeat.interval.ms/],
      ['share.auto.offset.reset', 'by_duration:-PT1H', /earliest, latest or by_duration/],
      ['share.auto.offset.reset', 'by_duration:PT', /earliest, latest or by_duration/],
      ['errors.deadletterqueue.topic.name', '__x', /must not start with '__'/],
      ['errors.deadletterqueue.topic.name', 'dlq x', /ASCII letters/],
      ['tidelog.share.retry.backoff.max.ms', '5', /is more than/],
    ] as const
    for (const [name, value, reason] of refusals) {
      const refusal = await alterConfigs(kafka, g, { 'tidelog.share.retry.backoff.ms': '10', [name]: value }).catch(
        String,
      )
      assert.match(String(refusal), /INVALID_CONFIG/)
      assert.match(String(refusal), reason)
    }
    await assert.rejects(alterConfigs(kafka, { group: 'g'.repeat(1001) }, { [limit]: '3' }), /at most 1000 characters/)
    assert.deepEqual(kafka.storage.groupConfigs.groupIds(), [])
  })

  it("are parsed into typed values and capped at the broker's current limits", async () => {
    const deps = { storage: (await testBroker()).storage, configs }
    assert.equal(await setGroupConfigs(deps, 'g', { 'share.auto.offset.reset': 'by_duration:P1DT1.5S' }), null)
    const values = { [limit]: 50, 'errors.deadletterqueue.topic.name': 'dlq.t' }
    assert.equal(await setGroupConfigs(deps, 'g', values, { 'share.auto.offset.reset': 'earliest' }), null)
    const { share } = groupConfigOf(deps, 'g')
    assert.deepEqual(share.offsetReset, { to: 'duration', durationMs: 86_401_500 })
    assert.deepEqual([share.deliveryCountLimit, share.deadLetters?.topic], [50, 'dlq.t'])
    assert.equal(groupConfigOf(deps, 'g').share, share)
    const strict = brokerConfigs({ 'group.share.max.delivery.count.limit': '10' })
    assert.equal(groupConfigOf({ ...deps, configs: strict }, 'g').share.deliveryCountLimit, 10)
    const lenient = brokerConfigs({ 'group.share.min.session.timeout.ms': '1' })
    assert.equal(groupConfig(lenient, new Map([['share.session.timeout.ms', '3000']])).share.heartbeatIntervalMs, 1000)
    assert.throws(() => brokerConfigs({ 'group.share.session.timeout.ms': '3000' }), /must be greater than/)
  })

  it('can be set for only a limited number of groups, even by concurrent requests', async () => {
    const deps = { storage: (await testBroker()).storage, configs }
    const stored = deps.storage.metadata.current!.groupConfigs
    for (let index = 1; index < configuredGroupsMax; index++)
      stored.put(`g${index}`, { version: 1, configs: new Map([[limit, '2']]) })
    const set = async (id: string, value: number | null) => (await setGroupConfigs(deps, id, { [limit]: value }))?.error
    assert.deepEqual(await Promise.all([set('a', 3), set('b', 3)]), [undefined, 'POLICY_VIOLATION'])
    assert.deepEqual([await set('a', 4), await set('a', null), await set('b', 3)], [undefined, undefined, undefined])
  })

  it('reach every node of a cluster, and concurrent changes are both applied', async () => {
    await using world = await timedCluster(3)
    const third = { storage: world.cluster.node(3).engine, configs }
    const heard = () => groupConfigOf(third, 'g').share
    assert.notEqual(heard().order, 'key')
    await Promise.all([
      alterConfigs(world.cluster.node(1), g, { [limit]: '9' }),
      alterConfigs(world.cluster.node(2), g, { 'tidelog.share.order': 'key' }),
    ])
    await world.until(
      'the third node has heard of both',
      () => heard().deliveryCountLimit === 9 && heard().order === 'key',
    )
  })
})

it('a feature is advertised only if all APIs of its protocol are served', () => {
  const shown = (...keys: number[]) =>
    featuresOf(keys.map(key => ({ key }) as Api)).map(({ name, level }) => `${name}=${level}`)
  assert.deepEqual(shown(68, 76, 77, 88), ['transaction.version=2'])
  assert.deepEqual(shown(68, 69, 76, 77, 78, 79, 88, 89), [
    'group.version=1',
    'share.version=2',
    'streams.version=1',
    'transaction.version=2',
  ])
})
