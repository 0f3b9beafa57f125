/** Three nodes behind haproxy as their only address. They stop one after the other, while JavaScript clients produce and a group consumes. */
import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { Kafka, logLevel } from 'kafkajs'
import { sharedBrokerId } from '../../src/cluster/shared-address.ts'
import { startHaproxy } from '../support/haproxy.ts'
import { createTopic, lineOf, Producers, smallInternalTopics, topic, waitMsMax } from '../support/js-producers.ts'
import { leave, runOn } from '../support/kafkajs.ts'
import { type Machine, Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPort } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually } from '../support/waiting.ts'

const skip = skipWithout('haproxy')

it('a rolling restart behind haproxy loses no record', { skip }, t => stopEachNode(t, node => node.process.stop()))

it('a kill of each node behind haproxy loses no record', { skip }, t => stopEachNode(t, node => node.kill()))

async function stopEachNode(t: TestContext, stop: (node: Machine) => Promise<unknown>): Promise<void> {
  await using dir = await tempDir()
  const port = await steadyPort()
  const address = `127.0.0.1:${port}`
  await using cluster = await Machines.start({
    dir: dir.path,
    canBeCut: false,
    set: smallInternalTopics,
    flags: ['--advertise', address],
  })
  const nodePorts = cluster.nodes.map(node => node.port)
  await using _haproxy = await startHaproxy(dir.path, port, nodePorts)
  await createTopic(cluster)
  assert.deepEqual(new Set((await cluster.partitions(1)).map(({ leader }) => leader)), new Set([sharedBrokerId]))
  await using group = await startGroup(address)
  await using producers = await Producers.start(address)

  for (const node of cluster.nodes) {
    await stop(node)
    await producers.progress()
    await node.start()
    await cluster.whole(waitMsMax)
    await producers.progress()
  }

  const outcomes = await producers.outcomes(port)
  for (const [name, outcome] of outcomes) t.diagnostic(lineOf(name, outcome))
  for (const [name, outcome] of outcomes) assert.equal(outcome.lost, 0, lineOf(name, outcome))
  const { resolved } = producers
  await eventually(waitMsMax, 'that the group receives every record', () => resolved.every(it => group.values.has(it)))
  t.diagnostic(`the group: ${group.values.size} records, ${group.received() - group.values.size} received again`)
}

/** Two members. */
async function startGroup(address: string) {
  const kafka = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING })
  // A rebalance waits for the members' fetches and heartbeats, and for the session of a member whose JoinGroup response was lost.
  const config = { groupId: 'billing', maxWaitTimeInMs: 200, heartbeatInterval: 500, sessionTimeout: 10_000 }
  const members = [kafka.consumer(config), kafka.consumer(config)]
  const over = new AbortController()
  const values = new Set<string>()
  let received = 0
  const joins = members.map(async member => {
    await member.connect()
    await member.subscribe({ topic, fromBeginning: true })
    await runOn(member, over.signal, {
      eachBatch: async ({ batch }) => {
        received += batch.messages.length
        for (const { value } of batch.messages) values.add(String(value))
      },
    })
  })
  await Promise.all(joins)
  return {
    values,
    received: () => received,
    async [Symbol.asyncDispose]() {
      over.abort()
      await Promise.all(members.map(leave))
    },
  }
}
