/** What `FETCH` reads, and what it holds, for the records of a large batch. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { offset } from '../../base/ids.ts'
import { topicRules } from '../../broker/access/api-permissions.ts'
import { passing, ScriptedBrokers } from '../../broker/testing/scripted-brokers.ts'
import { denied } from '../gateway/outcomes.ts'
import { parseCommand } from './commands.ts'
import { TextService } from './text-service.ts'

const valueAt = (at: number) => String(at).padEnd(100, '.')

/** One batch of 5,000 records, and the text protocol at a node that does not lead it. */
async function scene() {
  const all = await ScriptedBrokers.open(2)
  const writer = all.node(1).broker.gateway('User:a')
  await passing(all, writer.registerTopic('t'))
  const records = Array.from({ length: 5_000 }, (_, at) => ({ value: Buffer.from(valueAt(at)) }))
  assert.equal((await passing(all, writer.produce('t', 0, records))).error, 'NONE')
  const partition = all.cluster.partition('t', 0)
  const { broker, storage } = all.node(3 - partition.leader)
  const gateway = broker.gateway('User:a')
  const facts = { nodeId: storage.nodeId, clusterId: 'c', raft: () => assert.fail('nobody asks'), address: () => '' }
  const text = new TextService({ gateway, clock: all.clock, ...facts })
  const fetch = async (at: number) => (await text.run(parseCommand(`FETCH t 1 ${at}`))).text
  const calls = () => all.called.get(partition.leader) ?? 0
  return { all, gateway, partition, fetch, calls }
}

const replyAt = (at: number) => `OK ${at + 1} ${valueAt(at)}`

test('two clients that FETCH one record after the other ask the leader only for every thousandth', async () => {
  const { all, fetch, calls } = await scene()
  const before = calls()
  const read = async (from: number, to: number) => {
    for (let at = from; at < to; at++) assert.equal(await fetch(at), replyAt(at))
  }
  await passing(all, Promise.all([read(0, 1_100), read(4_000, 5_000)]))
  assert.ok(calls() - before <= 9, `${calls() - before} round trips`)
  assert.equal(await passing(all, fetch(5_000)), 'EMPTY')
})

test('a few records of a large batch do not hold on to its memory', async () => {
  const { all, gateway } = await scene()
  const read = await passing(all, gateway.read({ topic: 't', partition: 0, from: offset(2_500), recordsMax: 100 }))
  assert.ok(read.error === 'NONE')
  assert.deepEqual(
    read.records.map(({ value }) => String(value)),
    Array.from({ length: 100 }, (_, i) => valueAt(2_500 + i)),
  )
  assert.equal(read.next, 2_600)
  const held = read.records[0]?.value?.buffer.byteLength ?? Number.NaN
  // Node cuts small buffers from a pool of this size.
  assert.ok(held <= 64 * 1024, `${held} bytes`)
})

test('FETCH does not return a record that it has read ahead after a trim, or to a client that may not read it', async () => {
  const { all, gateway, partition, fetch, calls } = await scene()
  assert.equal(await passing(all, fetch(0)), replyAt(0))
  await passing(all, partition.deleteRecords(offset(10)))
  assert.equal(await passing(all, fetch(1)), 'ERR position deleted, the oldest is 1 10')
  assert.equal(await passing(all, fetch(10)), replyAt(10))
  const before = calls()
  await all.clock.run(1_000)
  assert.equal(await passing(all, fetch(11)), replyAt(11))
  assert.ok(calls() > before, 'old records are read again')
  gateway.readable = name => denied(topicRules.read, name, '')
  assert.match(await passing(all, fetch(12)), /^ERR /)
})
