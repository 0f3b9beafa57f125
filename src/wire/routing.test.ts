/** Requests to the leaders of partitions, and to any broker. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { askAny, askLeaders } from './routing.ts'

describe('askLeaders', () => {
  const partitions = [
    { topic: 'a', partition: 0, leader: 1 },
    { topic: 'a', partition: 1, leader: 2 },
    { topic: 'b', partition: 0, leader: 1 },
  ]
  const fieldsOf = ({ topic }: { topic: string }) => ({ of: topic })

  it('sends each leader one request, and matches parts that are reordered, missing or not asked for', async () => {
    const sent: unknown[] = []
    const parts = await askLeaders(partitions, {
      fieldsOf,
      async send(topics, { leader }) {
        sent.push([leader, topics.map(({ name }) => name)])
        return {
          topics: leader === 1 ? topics.toReversed() : [{ name: 'a', partitions: [{ of: 'x', partitionIndex: 0 }] }],
        }
      },
    })
    assert.deepEqual(sent, [
      [1, ['a', 'b']],
      [2, ['a']],
    ])
    assert.deepEqual([...parts.keys()], [partitions[0], partitions[2]])
    assert.deepEqual(
      Array.from(parts.values(), part => part.of),
      ['a', 'b'],
    )
  })

  it("rejects with a leader's failure, unless onFailure makes it the result of that leader's partitions", async () => {
    const send = async <T>(topics: T, { leader }: { leader: number }) =>
      leader === 1 ? assert.fail('down') : { topics }
    await assert.rejects(askLeaders(partitions, { fieldsOf, send }), /down/)
    const parts = await askLeaders(partitions, { fieldsOf, send, onFailure: () => null })
    assert.deepEqual([...parts.values()], [null, { of: 'a', partitionIndex: 1 }, null])
  })
})

describe('askAny', () => {
  it('asks no broker after the first that responds, and reports all errors if none does', async () => {
    const asked: number[] = []
    const ask = (id: number) => (asked.push(id) && id === 2 ? Promise.resolve('ok') : Promise.reject(id))
    const failureOf = (errors: unknown[]) => new Error(errors.join())
    assert.equal(await askAny([1, 2, 3], ask, failureOf), 'ok')
    assert.deepEqual(asked, [1, 2])
    await assert.rejects(askAny([3, 1], ask, failureOf), { message: '3,1' })
  })
})
