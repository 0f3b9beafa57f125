/** A link from brokers that behave unlike tidelog: with quotas, with replicas to read from, and while they start. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ropeOf } from '../base/rope.ts'
import { type Api, apis } from '../wire/api-keys.ts'
import type { Body, Draft } from '../wire/messages/schema.ts'
import { RemoteCluster } from './remote-cluster.ts'
import { type ModelSource, type SourceLog, sourceAddress, withoutEpoch } from './testing/model-source.ts'
import { world } from './testing/world.ts'

function alter<A extends Api>(
  source: ModelSource,
  api: A,
  change: (body: Body<A['response']>, request: Draft<A['request']>) => Body<A['response']>,
) {
  const connect = source.connect.bind(source)
  source.connect = clock => {
    const { ask, close } = connect(clock)
    const altered: typeof ask = async (asked, ...rest) => {
      const response = await ask(asked, ...rest)
      return asked.key === api.key ? (change(response as never, rest[1] as never) as never) : response
    }
    return { ask: altered, close }
  }
}

it('a link reads from the replica that its source names', async () => {
  await using w = await world()
  const [log] = w.source.create('t') as [SourceLog]
  log.write(['a', 'b'])
  // The model stands for both brokers. Only the leader is asked to wait.
  alter(w.source, apis.fetch, (body, { maxWaitMs }) => {
    const responses = body.responses.map(topic => ({
      ...topic,
      partitions: topic.partitions.map(part => ({ ...part, records: ropeOf(), preferredReadReplica: 2 })),
    }))
    return maxWaitMs > 0 ? { ...body, responses } : body
  })
  alter(w.source, apis.metadata, body => ({
    ...body,
    brokers: [1, 2].map(nodeId => ({ ...body.brokers[0]!, nodeId })),
  }))
  await w.copy(log)
  assert.deepEqual(await w.batches(), log.batches.map(withoutEpoch))
})

it('a link waits for a quota that empties responses, and reports no trouble', async () => {
  await using w = await world()
  const [log] = w.source.create('t') as [SourceLog]
  log.write(['a'])
  let throttles = 0
  alter(w.source, apis.fetch, body => (throttles++ < 6 ? { ...body, throttleTimeMs: 2000, responses: [] } : body))
  const copier = w.copier()
  void copier.run()
  await w.until('the throttles', () => {
    assert.doesNotMatch(JSON.stringify(copier.progress()), /refuses/)
    return throttles > 6
  })
  await w.until('the copy', () => w.node.partition(1).highWatermark === log.end)
  assert.deepEqual(w.reports, [])
})

it('a link does not take a starting source, which lists no brokers, for one without topics', async () => {
  await using w = await world()
  alter(w.source, apis.metadata, body => ({ ...body, brokers: [], topics: [] }))
  const connect = async () => w.source.connect()
  const source = new RemoteCluster({ name: 'the source', bootstrap: [sourceAddress], connect, clock: w.node.time })
  const refused = assert.rejects(source.metadata(null), /the source lists no brokers/)
  await w.node.wait(100)
  await refused
})
