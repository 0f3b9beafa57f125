/** A cluster that has just been founded. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'

const rounds = 3

it('a new cluster survives a kill of its first node as soon as all nodes are ready', async () => {
  for (let round = 0; round < rounds; round++) {
    await using dir = await tempDir()
    await using cluster = await Machines.start({ dir: dir.path, canBeCut: false })
    const [founder, other] = cluster.nodes
    assert.ok(founder !== undefined && other !== undefined)
    await founder.kill()
    await using client = await KafkaClient.connect(other.port)
    await client.createTopic('made')
  }
})
