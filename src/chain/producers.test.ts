import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../base/ids.ts'
import { forgetProducers, producerOf, producersOf } from './core.ts'
import type { NewBatch } from './events.ts'
import { partition, ScriptWorld } from './testing/script-world.ts'

const week = 7 * 24 * 3600 * 1000

function batchOf(producerId: number, baseSequence: number): NewBatch {
  const facts = { records: 1, bytes: 10, crc: 1, maxTimestamp: 0, payload: null }
  return { ...facts, producerId, producerEpoch: 0, baseSequence }
}

function worldOfOne() {
  const world = new ScriptWorld()
  world.addNodes(1)
  const config = { replicas: 1, minInsync: 1, flush: 'sync', uncleanSeal: false } as const
  world.apply({ do: 'create', config })
  world.apply({ do: 'openFirst', version: 0, next: world.placement(1, [1]) })
  world.learn(1)
  const produce = (producerId: number, sequence: number) => {
    const batch = batchOf(producerId, sequence)
    world.feed(1, { type: 'produce', token: 0, partition, batch, acks: 'all' })
  }
  const { chain } = world.node(1)
  assert.ok(chain !== null)
  return { world, chain, produce }
}

describe('idempotent producers of a partition', () => {
  it('can be looked up and listed after a roll', () => {
    const { world, chain, produce } = worldOfOne()
    produce(7, 0)
    produce(8, 0)
    world.settle()
    world.feed(1, { type: 'placement', partition, reason: 'size', next: world.placement(1, [1]) })
    world.settle()
    produce(7, 1)
    assert.equal(producerOf(chain, partition, 7)?.batches.at(-1)?.base, 2 as Offset)
    assert.equal(producerOf(chain, partition, 9), undefined)
    assert.deepEqual([...producersOf(chain, partition)].map(({ producerId }) => producerId).sort(), [7, 8])
  })

  it('expire by the wall-clock time of their last batch', () => {
    const { world, chain, produce } = worldOfOne()
    world.feed(1, { type: 'tick', nowMs: 1, wallMs: 1000 })
    produce(7, 0)
    world.feed(1, { type: 'tick', nowMs: 2, wallMs: 1000 + week })
    produce(8, 0)
    assert.equal(forgetProducers(chain, partition, 1000), 0)
    assert.equal(forgetProducers(chain, null, week), 1)
    assert.deepEqual(
      [...producersOf(chain, partition)].map(({ producerId }) => producerId),
      [8],
    )
    assert.equal(forgetProducers(chain, null, Number.POSITIVE_INFINITY), 1)
  })
})
