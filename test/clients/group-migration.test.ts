/** An application changes from kafkajs, with the classic protocol, to @platformatic/kafka with KIP-848 and back, one instance at a time. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Consumer, stringDeserializers } from '@platformatic/kafka'
import { Kafka, logLevel } from 'kafkajs'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const waitMs = 60_000
const partitions = [0, 1, 2, 3]

it('a group migrates from the classic to the consumer protocol and back under load, and misses no record', async t => {
  await using dir = await tempDir()
  const set = { 'group.consumer.heartbeat.interval.ms': 200, 'group.consumer.assignment.interval.ms': 0 }
  await using tidelog = await Tidelog.start({ dataDir: dir.path, set })
  await using client = await KafkaClient.connect(tidelog.port)
  await client.createTopic('orders', partitions.length)
  /** The consumers that got each record. */
  const readers = new Map<string, Set<string>>()
  const got = (name: string, value: string) => readers.set(value, (readers.get(value) ?? new Set<string>()).add(name))
  const running = new Map<string, () => Promise<void>>()
  t.after(() => Promise.allSettled(Array.from(running.values(), stop => stop())))
  const crashes: Error[] = []

  const startClassic = async (clientId: string) => {
    const kafka = new Kafka({ clientId, brokers: [tidelog.address], logLevel: logLevel.NOTHING })
    const consumer = kafka.consumer({ groupId: 'shop', heartbeatInterval: 100, maxWaitTimeInMs: 100 })
    running.set(clientId, () => consumer.disconnect())
    consumer.on(consumer.events.CRASH, ({ payload }) => crashes.push(payload.error))
    await consumer.subscribe({ topics: ['orders'], fromBeginning: true })
    await consumer.run({ eachMessage: async ({ message }) => void got(clientId, String(message.value)) })
  }
  const startNew = async (clientId: string) => {
    const consumer = new Consumer({
      clientId,
      groupId: 'shop',
      groupProtocol: 'consumer',
      bootstrapBrokers: [tidelog.address],
      deserializers: stringDeserializers,
      maxWaitTime: 100,
      autocommit: false,
    })
    running.set(clientId, () => consumer.close(true))
    const stream = await consumer.consume({ topics: ['orders'], mode: 'committed', fallbackMode: 'earliest' })
    stream.on('data', message => {
      got(clientId, message.value)
      // The commit of a partition that has just moved fails, and its new owner reads the record again.
      Promise.resolve(message.commit()).catch(() => {})
    })
  }
  const stop = async (name: string) => {
    await running.get(name)?.()
    running.delete(name)
  }

  let rounds = 0
  const produce = async () => {
    for (const at of partitions) await client.produce('orders', at, buildBatch([{ value: `${rounds} ${at}` }]))
    rounds += 1
  }
  /** Produces until the consumers that run share a whole round, each record going to one of them. */
  const underLoad = async (change: Promise<void>, type: string) => {
    const from = rounds
    const isShared = (round: number) => {
      const names = partitions.map(at => [...(readers.get(`${round} ${at}`) ?? [])])
      return (
        names.every(({ length }) => length === 1) &&
        String([...new Set(names.flat())].sort()) === String([...running.keys()].sort())
      )
    }
    const load = eventually(waitMs, `a round that ${[...running.keys()]} share`, async () => {
      await produce()
      return Array.from({ length: rounds - from }, (_, i) => from + i).some(isShared)
    })
    await Promise.all([change, load])
    assert.deepEqual(
      (await client.call(apis.listGroups, 5, {})).groups.map(({ groupType }) => groupType),
      [type],
    )
  }

  await underLoad(startClassic('a'), 'classic')
  await underLoad(startClassic('b'), 'classic')
  await underLoad(startNew('c'), 'consumer')
  await underLoad(stop('a'), 'consumer')
  await underLoad(stop('b'), 'consumer')
  await underLoad(startClassic('d'), 'consumer')
  await underLoad(stop('c'), 'consumer')
  await underLoad(startClassic('e'), 'consumer')
  const [group] = (await client.call(apis.describeGroups, 5, { groups: ['shop'] })).groups
  assert.deepEqual([group?.protocolData, group?.members.length], ['RoundRobinAssigner', 2])
  await Promise.all([stop('d'), stop('e')])
  await underLoad(startClassic('f'), 'classic')

  await eventually(waitMs, 'every record', () => readers.size === rounds * partitions.length)
  const first = partitions.flatMap(at => [...(readers.get(`0 ${at}`) ?? [])])
  assert.deepEqual(first, ['a', 'a', 'a', 'a'], 'no consumer began anew for lack of committed offsets')
  await stop('f')
  assert.deepEqual([crashes, tidelog.logged('error')], [[], []])
})
