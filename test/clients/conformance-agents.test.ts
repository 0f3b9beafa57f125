/** The JavaScript agents of the conformance programs report what is in the log, also when a leader moves while they read it. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Agent } from '../../conformance/harness/agent.ts'
import { loadLanguage } from '../../conformance/harness/prepare.ts'
import { startBroker } from '../../src/embed/broker.ts'

const { language, folders } = await loadLanguage('javascript')
const count = 10_000
const place = { topic: 'many', partitions: 1 }

for (const program of language.agents(folders)) {
  it(`${program.client} counts each stored record once when a fetch finds another leader`, async () => {
    await using broker = await startBroker()
    await broker.createTopic(place.topic)
    await using agent = await Agent.start(program, folders.source, broker.bootstrap)
    const produce = (count: number) =>
      agent.ask('produceMany', { ...place, count, valueBytes: 150, codec: 'none', idempotent: false })
    // These seven are in the log twice, and must be counted twice.
    await produce(7)
    await produce(count)

    broker.faults.once('Fetch', { delayMs: 1 })
    const refused = broker.faults.once('Fetch', { error: 'NOT_LEADER_OR_FOLLOWER' })
    const counted = await agent.ask('countAll', { ...place, expected: count, timeoutMs: 30_000 })
    assert.deepEqual(counted, { received: count + 7, distinct: count })
    // The other client reads everything in one fetch.
    if (program.client === 'kafkajs') assert.equal(refused.met, 1)
  })
}
