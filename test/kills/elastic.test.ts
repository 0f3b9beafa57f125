/**
 * Real processes go from one node to three, six and three again, and each of the first three is replaced. Meanwhile real clients
 * produce, transact and consume in a group, on replicated, tiered and compacted topics, and other nodes are killed.
 *
 *     KILLS_SEED=7 KILLS_ROUNDS=10 npm run kills -- --elastic       so many times from three nodes to six and back
 *     KILLS_CHANCE=0.5 npm run kills -- --elastic                   a node is killed during only half of the operations
 *     KILLS_SET='tidelog.cluster.write.once=false' npm run kills -- --elastic
 */
import assert from 'node:assert/strict'
import { appendFileSync } from 'node:fs'
import { copyFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, it } from 'node:test'
import { Prng } from '../../src/base/prng.ts'
import { listOffsetsTimes } from '../../src/wire/messages/list-offsets.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { withoutKcat } from '../support/kcat.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually, within } from '../support/waiting.ts'
import { Clients, topicNames, topics } from './clients.ts'
import { ElasticCluster } from './elastic-cluster.ts'
import { Operator } from './operator.ts'

const { KILLS_ROUNDS = 5, KILLS_CHANCE = 1, KILLS_SEED = Date.now() % 1_000_000_000, KILLS_SET = '' } = process.env
const rounds = Number(KILLS_ROUNDS)
const killChance = Number(KILLS_CHANCE)
const seed = Number(KILLS_SEED)

const endMsMax = 60_000

const set = {
  'tidelog.journal.bytes': 32 << 20,
  'tidelog.log.cache.bytes': 32 << 20,
  'offsets.topic.num.partitions': 3,
  'transaction.state.log.num.partitions': 3,
  'group.initial.rebalance.delay.ms': 0,
  'remote.log.manager.task.interval.ms': 500,
  'tidelog.store.metadata.ms': 1000,
  'log.cleaner.backoff.ms': 500,
  ...Object.fromEntries(KILLS_SET.split(',').flatMap(each => (each === '' ? [] : [each.split('=', 2)]))),
}

// When something went wrong, clients are left that would try again for ever.
after(() => setTimeout(() => process.exit(), 3_000).unref())

it(`resizing a cluster under load loses and duplicates no record (KILLS_SEED=${seed})`, {
  skip: withoutKcat,
}, async test => {
  const prng = new Prng(seed)
  await using dir = await tempDir()
  // Written at once, so that a run that hangs can be looked into.
  const story = join(dir.path, 'story.log')
  const note = (what: string) => appendFileSync(story, `${new Date().toISOString()} ${what}\n`)
  note('the first node starts')
  await using fleet = await ElasticCluster.start({ dir: dir.path, machines: 3 + 4 * rounds, set })
  await makeTopics(fleet)
  try {
    const clients = new Clients(fleet, prng.fork(), note)
    const afterEach = async (operation: string, seconds: number) => {
      await clients.progress()
      test.diagnostic(`${operation}: healthy after ${seconds.toFixed(1)} s`)
    }
    const operator = new Operator(fleet, { prng: prng.fork(), killChance, note, afterEach })
    const changes = clients.progress().then(() => change(fleet, operator, prng))
    await Promise.race([changes.then(() => clients.compaction()), clients.ended]).finally(() => clients.stop())
    await within(endMsMax, 'the end of the clients', clients.ended)
    test.diagnostic(`${operator.kills} kills; acknowledged: ${clients.summary}`)
    note('the clients have ended')
    assert.ok(await isTiered(fleet), 'the oldest tiered records are only in the object store')

    const anomalies = await clients.judgeStored()
    note(`the first reading has ${anomalies.length} anomalies`)
    const [absent, machine] = prng.pick([...fleet.members])
    note(`everything is read without node ${absent}`)
    await machine.kill()
    anomalies.push(...(await clients.judgeStored()), ...(await clients.judgeHeard()))
    for (const anomaly of anomalies) note(anomaly)
    assert.equal(anomalies.length, 0, `${anomalies.length} anomalies:\n${anomalies.slice(0, 20).join('\n')}`)
    const lines = fleet.machines.flatMap(({ said }) => said.split('\n'))
    const errors = lines.filter(line => /"level":"(error|fatal)"/.test(line) && !line.includes('was removed'))
    assert.deepEqual(errors, [])
  } catch (error) {
    note(String(error))
    const folder = join(tmpdir(), `tidelog-kills-${seed}`)
    await fleet.saveFacts(folder, topicNames)
    await copyFile(story, join(folder, 'story.log'))
    test.diagnostic(`what happened, and the nodes' logs: ${folder}`)
    throw error
  }
})

async function makeTopics(fleet: ElasticCluster): Promise<void> {
  await using client = await KafkaClient.connect(fleet.member(1).port)
  for (const { name, partitions, configs } of topics) await client.createTopic(name, partitions, configs)
}

/** In each round, the three machines that it began with go in three different ways. */
async function change(fleet: ElasticCluster, operator: Operator, prng: Prng): Promise<void> {
  await operator.replicate(topicNames)
  for (let round = 0; round < rounds; round++) {
    const old = [...fleet.members].sort(([a], [b]) => a - b)
    await operator.grow(3)
    const ids = old.map(([nodeId]) => nodeId)
    const ways = ['drain', 'removeDead', 'replace'] as ('drain' | 'removeDead' | 'replace')[]
    const take = <T>(items: T[]) => items.splice(prng.between(0, items.length), 1)[0] as T
    while (ids.length > 0) await operator[take(ways)](take(ids))
    await operator.drain(prng.pick([...fleet.members.keys()].sort((a, b) => a - b)))
    assert.equal(fleet.members.size, 3)
    assert.ok(old.every(([, { process }]) => !process.isRunning))
  }
}

async function isTiered(fleet: ElasticCluster): Promise<boolean> {
  const earliestLocal = async () => {
    await using client = await KafkaClient.connect((await fleet.leaderOf('tiered', 1)).port)
    return await client.listOffset('tiered', 1, listOffsetsTimes.earliestLocal, 8)
  }
  // The balancer may move the leader meanwhile.
  return (await eventually(endMsMax, 'the earliest local offset', () => earliestLocal().catch(() => null))) > 0
}
