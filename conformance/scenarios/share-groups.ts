/** Share groups (KIP-932): who gets a record, what each kind of acknowledgement does, and how locks end. */
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { eventually } from '../../test/support/waiting.ts'
import type { Broker } from '../harness/broker.ts'
import { holds, same } from '../harness/expect.ts'
import type { SharedRecord } from '../harness/protocol.ts'
import { type Scenario, type Stage, unique } from '../harness/stage.ts'
import { Feed } from './feed.ts'
import { expectType } from './new-groups.ts'
import { deliveryMsMax, newShareGroup, ShareMember, type Verdict } from './share-member.ts'
import { leaderOf } from './stored.ts'

const lockMs = 4_000

export const shareGroup: Scenario = {
  name: 'share',
  about:
    'each record goes to exactly one of three members. A released record comes again with a higher delivery count, up to the limit, and a rejected one does not. `read_committed` hides open and aborted transactions',
  needs: 'share',
  isOnlyByName: true,
  limitMs: 180_000,
  async run(stage) {
    await stage.step('several members', () => severalMembers(stage))
    await stage.step('release, reject and the delivery limit', () => verdicts(stage))
    await stage.step('read_committed', () => readCommitted(stage))
  },
}

export const shareLocks: Scenario = {
  name: 'share locks',
  about:
    'a record goes to another member when its lock expires or its member is killed, and a late acknowledgement is refused. A lock that is renewed does not expire',
  needs: 'share',
  isOnlyByName: true,
  limitMs: 180_000,
  async run(stage) {
    await stage.step('a member that is killed', () => killedMember(stage))
    const place = {
      group: await newShareGroup(stage.broker, { 'share.record.lock.duration.ms': lockMs }),
      topic: await fixedTopic(stage, 'share-locks'),
      // With a limit, no library fetches ahead of its polls.
      recordsMax: 1,
    }
    const agent = await stage.agent()
    const slow = await ShareMember.join(agent, place)
    const other = await ShareMember.join(agent, place)
    await stage.step('an expired lock', async () => {
      await produce(stage, place.topic, 'late')
      const held = await slow.take()
      const again = await other.take()
      same('the deliveries', shown([...held, ...again]), ['late 1', 'late 2'])
      const failures = await slow.tryToAcknowledge(held, 'accept')
      same('the result of a late acknowledgement', failures, [{ partition: 0, code: 'INVALID_RECORD_STATE' }])
      await other.acknowledge(again, 'accept')
    })
    await stage.step('renewal', async () => {
      await produce(stage, place.topic, 'renewed')
      const held = await slow.take()
      same('the delivery', shown(held), ['renewed 1'])
      for (const untilMs = performance.now() + 1.5 * lockMs; performance.now() < untilMs; ) {
        await slow.acknowledge(held, 'renew')
        same('what the other member gets meanwhile', shown(await other.poll()), [])
      }
      await slow.acknowledge(held, 'accept')
    })
    await slow.leave()
    await other.leave()
  },
}

const shown = (records: readonly SharedRecord[]) => records.map(each => `${each.value} ${each.deliveryCount}`)

/**
 * Creates a topic whose leaders stay. As in Kafka, a share consumer loses its locks when a leader moves. A cluster
 * balances the partitions that have no assignment, and returns the others to their preferred leaders. A node that earlier
 * scenarios have killed may lead nothing for a while, so it must not be a preferred leader.
 */
async function fixedTopic(stage: Stage, name: string, partitions = 1): Promise<string> {
  // Behind one address, a cluster is one broker to its clients.
  if (!stage.broker.isCluster || stage.broker.directPort !== undefined) return await stage.topic(name, partitions)
  let preferred = Array.from({ length: partitions }, (_, partition) => (partition % 3) + 1)
  return await eventually(deliveryMsMax, 'a topic that its preferred leaders lead', async () => {
    const topic = unique(name)
    const leaders = await createWithPreferredLeaders(stage.broker, topic, preferred)
    const isFixed = leaders.every((leader, partition) => leader === preferred[partition])
    preferred = leaders
    return isFixed && topic
  })
}

/** Returns the actual leader of each partition. */
async function createWithPreferredLeaders(
  { host, port }: Broker,
  name: string,
  preferred: readonly number[],
): Promise<number[]> {
  const assignments = preferred.map((leader, partitionIndex) => ({
    partitionIndex,
    brokerIds: [leader, ...[1, 2, 3].filter(nodeId => nodeId !== leader)],
  }))
  const topic = { name, numPartitions: -1, replicationFactor: -1, assignments, configs: [] }
  await using client = await KafkaClient.connect(port, host)
  const { topics } = await client.call(apis.createTopics, 7, { topics: [topic], timeoutMs: deliveryMsMax })
  same('the result of creating a topic', kafkaErrorName(topics[0]!.errorCode), 'NONE')
  return await Promise.all(preferred.map(async (_, partition) => (await leaderOf(host, port, name, partition)).nodeId))
}

async function produce(stage: Stage, topic: string, ...values: readonly string[]): Promise<void> {
  const records = values.map(value => ({ partition: 0, value }))
  await (await stage.helper()).ask('produce', { topic, codec: 'none', acks: -1, idempotent: false, records })
}

/** There are more members than partitions, so two of them share one. */
async function severalMembers(stage: Stage): Promise<void> {
  const feed = new Feed(stage, await fixedTopic(stage, 'share', 2), 2)
  const place = { group: await newShareGroup(stage.broker), topic: feed.topic }
  const members: ShareMember[] = []
  for (let i = 0; i < 3; i++) members.push(await ShareMember.join(await stage.agent(), place))
  const idle = new Set(members)
  const delivered = new Set<string>()
  await eventually(deliveryMsMax, 'that every member has had records, and every record a member', async () => {
    for (const member of members) {
      if (idle.size > 0) await feed.more()
      const records = await member.poll()
      for (const { partition, offset } of records) {
        const key = `${partition}@${offset}`
        holds(!delivered.has(key), `the record ${key} was delivered twice`)
        delivered.add(key)
        idle.delete(member)
      }
      await member.acknowledge(records, 'accept')
    }
    return idle.size === 0 && delivered.size === feed.ends.reduce((sum, end) => sum + end)
  })
  await expectType(stage.broker, place.group, 'share')
  for (const member of members) await member.leave()
}

async function verdicts(stage: Stage): Promise<void> {
  const topic = await fixedTopic(stage, 'share-verdicts')
  const group = await newShareGroup(stage.broker, { 'share.delivery.count.limit': 3 })
  await produce(stage, topic, 'accepted', 'released', 'rejected', 'failing')
  const verdict: Verdict = ({ value, deliveryCount }) => {
    if (value === 'failing' || (value === 'released' && deliveryCount === 1)) return 'release'
    return value === 'rejected' ? 'reject' : 'accept'
  }
  const member = await ShareMember.join(await stage.agent(), { group, topic })
  const deliveries = await member.workUntil('failing', 3, verdict)
  // Lower offsets are delivered first, so whatever would come again comes before this record.
  await produce(stage, topic, 'last')
  deliveries.push(...(await member.workUntil('last')))
  const due = ['accepted 1', 'failing 1', 'failing 2', 'failing 3', 'last 1', 'rejected 1', 'released 1', 'released 2']
  same('the deliveries', shown(deliveries).sort(), due)
  await member.leave()
}

async function readCommitted(stage: Stage): Promise<void> {
  const topic = await fixedTopic(stage, 'share-transactions')
  const group = await newShareGroup(stage.broker, { 'share.isolation.level': 'read_committed' })
  const helper = await stage.helper()
  const write = (value: string) => helper.ask('writeInTransaction', { topic, records: [{ partition: 0, value }] })
  await helper.ask('initTransactions', { transactionalId: unique('share') })
  await write('aborted')
  await helper.ask('endTransaction', { commit: false })
  await write('committed')
  await helper.ask('endTransaction', { commit: true })
  await write('open')
  await produce(stage, topic, 'plain')

  const member = await ShareMember.join(await stage.agent(), { group, topic })
  const before = [...(await member.workUntil('committed')), ...(await member.poll())]
  same('what is delivered while a transaction is open', shown(before), ['committed 1'])
  await helper.ask('endTransaction', { commit: true })
  same('what is delivered after its commit', shown(await member.workUntil('plain')), ['open 1', 'plain 1'])
  await member.leave()
}

/** The locks end with the member's connection, long before they would expire. */
async function killedMember(stage: Stage): Promise<void> {
  const place = { group: await newShareGroup(stage.broker), topic: await fixedTopic(stage, 'share-killed') }
  await produce(stage, place.topic, 'held')
  const dies = await ShareMember.join(await stage.another(), place)
  const held = await dies.take()
  const stays = await ShareMember.join(await stage.agent(), place)
  await dies.agent.kill()
  const again = await stays.workUntil('held')
  same('the deliveries', shown([...held, ...again]), ['held 1', 'held 2'])
  await stays.leave()
}
