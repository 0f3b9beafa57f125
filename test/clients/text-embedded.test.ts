/** The text protocol of a broker inside a program: what lies behind the door may be taken away under its clients. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { TextClient } from '../support/text-client.ts'

const dayMs = 86_400_000
const portOf = (address: string | null) => Number(address?.split(':').at(-1))

describe('an embedded broker', () => {
  it('serves the text protocol, and a reset clears its topics but keeps its connections', async () => {
    await using broker = await startBroker({ text: true })
    await using client = await TextClient.connect(portOf(broker.text))
    for (const command of ['REGISTER t', 'PUT t a', 'PUT t b']) assert.equal(await client.say(command), 'OK')
    assert.equal(await client.say('GET t'), 'OK a')
    const [said] = await Promise.all([client.say('PUT t c'), broker.reset()])
    assert.ok(said === 'OK' || said === 'ERR unknown topic t', said)
    assert.equal(await client.say('GET t'), 'ERR unknown topic t')
    for (const command of ['REGISTER t', 'PUT t x']) assert.equal(await client.say(command), 'OK')
    assert.deepEqual([await client.say('GET t'), await client.say('GET t')], ['OK x', 'EMPTY'])
  })

  it('keeps the cursor of a group that polls a quiet topic, without a commit for each poll', async () => {
    await using broker = await startBroker({ text: true, now: new Date('2030-01-01T12:00:00Z') })
    await using client = await TextClient.connect(portOf(broker.text))
    const commits = () =>
      broker.engine.topicByName('__consumer_offsets')?.partitions.reduce((sum, one) => sum + one.highWatermark, 0) ?? 0
    await broker.createTopic('t', { configs: { 'retention.ms': -1 } })
    assert.equal(await client.say('PUT t a'), 'OK')
    for (const group of ['polling', 'gone']) assert.equal(await client.say(`GET t ${group}`), 'OK a')
    for (let day = 1; day <= 10; day++) {
      await broker.clock.advance(dayMs)
      assert.equal(await client.say('GET t polling'), 'EMPTY', `on day ${day}`)
    }
    const before = commits()
    for (let poll = 0; poll < 50; poll++) assert.equal(await client.say('GET t polling'), 'EMPTY')
    assert.ok(commits() <= before + 1, 'only the commit of the last day may still arrive')
    assert.equal(await client.say('GET t gone'), 'OK a')
  })

  it('does not share its text listener or topics with another embedded broker', async () => {
    await using one = await startBroker({ text: true })
    await using other = await startBroker({ text: true })
    await using client = await TextClient.connect(portOf(one.text))
    await using elsewhere = await TextClient.connect(portOf(other.text))
    assert.equal(await client.say('REGISTER t'), 'OK')
    assert.equal(await elsewhere.say('STATE t'), 'ERR unknown topic t')
    assert.equal((await startBroker({ text: false }).then(each => each.close().then(() => each))).text, null)
  })
})
