import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import type { Command } from '../cluster/commands.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { skipProducerIds } from '../restore/new-generation.ts'
import { ProducerIdAllocator } from './producer-ids.ts'

test('producer ids come from allocated blocks and are unique under concurrent requests', async () => {
  let blocks = 0
  const ids = new ProducerIdAllocator({
    async allocateProducerIds() {
      await null
      return { first: 100 * ++blocks, count: 3 }
    },
  })
  const given = await Promise.all(Array.from({ length: 8 }, () => ids.next()))
  assert.deepEqual(
    given.sort((a, b) => a - b),
    [100, 101, 102, 200, 201, 202, 300, 301],
  )
  assert.equal(blocks, 3)
})

test('a failed allocation of producer ids fails the waiting request, and the next request tries again', async () => {
  let tries = 0
  const ids = new ProducerIdAllocator({
    async allocateProducerIds() {
      if (++tries === 1) throw new Error('not now')
      return { first: 0, count: 1 }
    },
  })
  await assert.rejects(ids.next(), /not now/)
  assert.equal(await ids.next(), 0)
})

test('the metadata command that skips possibly used producer ids is retried until it commits', async () => {
  const clock = new ManualClock()
  const failures = ['TIMED_OUT', 'OVERLOADED'] as const
  const asked: Command[] = []
  const propose = async (command: Command) => {
    const code = failures[asked.push(command) - 1]
    if (code !== undefined) throw new TidelogError(code, 'there is no majority')
    return { ok: true, value: 0 } as const
  }
  let isDone = false
  const skipping = skipProducerIds({ nodeId: 1 as NodeId, clock, propose }).then(() => {
    isDone = true
  })
  while (!isDone) await clock.run(100)
  await skipping
  assert.deepEqual(asked, Array(3).fill({ do: 'allocateProducerIds', nodeId: 1, count: 1_000_000 }))
})
