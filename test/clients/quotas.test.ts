/** Clients that use more than their quota allows: they wait, and nobody else notices. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ropeOf } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

it('a produce request that follows an acks=0 request over the quota is still served, in order', async () => {
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({ dataDir: dir.path })
  await using client = await KafkaClient.connect(tidelog.port)
  await client.createTopic('clicks')
  const entity = [{ entityType: 'client-id', entityName: 'test' }]
  const ops = [{ key: 'producer_byte_rate', value: 10_000, remove: false }]
  await client.call(apis.alterClientQuotas, 1, { entries: [{ entity, ops }], validateOnly: false })

  const batch = buildBatch([{ value: 'x'.repeat(105_000) }])
  const partitionData = [{ index: 0, records: ropeOf(batch) }]
  client.tell(apis.produce, 9, { acks: 0, timeoutMs: 1000, topicData: [{ name: 'clicks', partitionData }] })
  const { error, baseOffset } = await client.produce('clicks', 0, buildBatch([{ value: 'y' }]))
  assert.deepEqual([error, baseOffset], ['NONE', 1])
})
