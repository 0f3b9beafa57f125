import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from '../../base/testing/fast-check.ts'
import { CommandSequencer } from './command-order.ts'

test("a connection's commands start in order, and run concurrently only if they are of one kind", async () => {
  const command = fc.record({
    kind: fc.constantFrom(null, 'a', 'b'),
    turns: fc.nat(4),
    fails: fc.boolean(),
    later: fc.boolean(),
  })
  await fc.assert(
    fc.asyncProperty(fc.array(command, { maxLength: 20 }), async commands => {
      const turns = new CommandSequencer()
      const begun: number[] = []
      const running = new Set<number>()
      const asked: Promise<unknown>[] = []
      for (const [number, { kind, turns: wait, fails, later }] of commands.entries()) {
        const work = async () => {
          begun.push(number)
          const others = [...running].map(other => commands[other]?.kind)
          assert.ok(others.every(other => other !== null && other === kind))
          running.add(number)
          for (let i = 0; i < wait; i++) await null
          running.delete(number)
          if (fails) throw new Error('failed')
          return number
        }
        const done = turns.run(kind, work)
        asked.push(fails ? assert.rejects(done, /^Error: failed$/) : done.then(value => assert.equal(value, number)))
        if (later) await null
      }
      await Promise.all(asked)
      assert.deepEqual(begun, [...commands.keys()])
    }),
    { numRuns: 200 },
  )
})

test("a connection's command starts synchronously if no earlier command blocks it", () => {
  const turns = new CommandSequencer()
  const begun: string[] = []
  const work = (name: string) => async () => void begun.push(name)
  void turns.run('put', work('a'))
  void turns.run('put', work('b'))
  assert.deepEqual(begun, ['a', 'b'])
})
