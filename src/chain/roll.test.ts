import assert from 'node:assert/strict'
import { it } from 'node:test'
import { partition, ScriptWorld } from './testing/script-world.ts'

it("a segment is not rolled until the node's storage allows it to end", () => {
  const world = new ScriptWorld()
  world.addNodes(1)
  world.apply({ do: 'create', config: { replicas: 1, minInsync: 1, flush: 'sync', uncleanSeal: false } })
  world.apply({ do: 'openFirst', version: 0, next: world.placement(1, [1]) })
  world.learn(1)
  const { chain, storage } = world.node(1)
  let mayEnd = false
  const asked = storage.asked.bind(storage)
  storage.asked = writerCommit => ({ ...asked(writerCommit), mayEnd: () => mayEnd })

  const facts = { records: 1, bytes: 10, crc: 1, maxTimestamp: 0, payload: null }
  const batch = { ...facts, producerId: -1, producerEpoch: -1, baseSequence: -1 }
  world.feed(1, { type: 'produce', token: 0, partition, batch, acks: 'all' })
  // For this reason it waits for nothing that is not committed.
  world.feed(1, { type: 'placement', partition, reason: 'replica lost', next: world.placement(1, [1]) })
  const [writer] = chain?.writers.values() ?? []
  assert.equal(writer?.phase, 'writing')
  mayEnd = true
  world.feed(1, { type: 'tick', nowMs: 10, wallMs: 10 })
  assert.equal(writer?.phase, 'frozen')
})
