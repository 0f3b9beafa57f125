/** Groups with the consumer protocol (KIP-848), in which the broker assigns the partitions. */
import { setTimeout as sleep } from 'node:timers/promises'
import { eventually } from '../../test/support/waiting.ts'
import { same } from '../harness/expect.ts'
import { type Scenario, type Stage, unique } from '../harness/stage.ts'
import { Crowd, type Member } from './crowd.ts'
import { Feed } from './feed.ts'
import { assignorOf, expectType, type GroupConfigs, newGroup } from './new-groups.ts'

const partitions = 4
const settleMs = 35_000
/** Several heartbeats, in which something must not happen. */
const quietMs = 2_500

const uniform = { protocol: 'consumer', assignor: 'uniform', commit: true } as const
const range = { ...uniform, assignor: 'range' } as const

export const consumerProtocol: Scenario = {
  name: 'KIP-848',
  about:
    'with `group.protocol=consumer` and the assignor `uniform`, two members join, commit and leave one by one. Every record is consumed, and the group is of type consumer',
  needs: 'consumer',
  limitMs: 120_000,
  async run(stage) {
    const { feed, crowd, consumed } = await open(stage)
    const agent = await stage.agent()
    const first = await crowd.join(agent, uniform)
    await consumed()
    const second = await crowd.join(agent, uniform)
    await consumed()
    await expectType(stage.broker, crowd.group, 'consumer')
    same('the assignor', await assignorOf(stage.broker, crowd.group), 'uniform')
    await crowd.leave(first)
    await consumed()
    await crowd.leave(second)

    const helper = await stage.helper()
    for (const [partition, end] of feed.ends.entries()) {
      const { offset } = await helper.ask('committed', { group: crowd.group, topic: feed.topic, partition })
      same(`the committed offset of partition ${partition}`, offset, end)
    }
  },
}

export const consumerProtocolChanges: Scenario = {
  name: 'KIP-848 changes',
  about:
    'with the assignor `range`, a member is killed and the topic grows. A static member gets its partitions back after a restart. A pattern finds a topic that is created later',
  needs: 'consumer',
  isOnlyByName: true,
  limitMs: 240_000,
  async run(stage) {
    const { feed, crowd, consumed } = await open(stage)
    const stays = await crowd.join(await stage.agent(), range)
    await stage.step('a member that is killed', async () => {
      const dies = await crowd.join(await stage.another(), range)
      await consumed()
      same('the assignor', await assignorOf(stage.broker, crowd.group), 'range')
      await dies.agent.kill()
      crowd.forget(dies)
      await consumed()
    })
    await stage.step('a topic that grows', async () => {
      await (await stage.helper()).ask('createPartitions', { topic: feed.topic, total: partitions + 1 })
      await receivesFrom(stage, stays, feed.topic, partitions)
    })
    await crowd.leave(stays)
    await stage.step('a static member', () => staticMember(stage))
    await stage.step('a pattern', () => pattern(stage))
  },
}

async function open(stage: Stage, configs: GroupConfigs = {}) {
  const feed = await Feed.open(stage, 'consumer-protocol', partitions)
  const crowd = new Crowd(await newGroup(stage.broker, 'consumer', configs), feed.topic, partitions)
  /** Waits until the group has settled and has received some new records. */
  const consumed = async () => {
    await crowd.settle(settleMs)
    await feed.more()
    await crowd.receiveAll(feed.ends, settleMs)
  }
  return { feed, crowd, consumed }
}

const partitionsOf = async ({ agent, name }: Member) => (await agent.ask('assignment', { member: name })).partitions

/** A static member that closes keeps its partitions until its session ends. */
async function staticMember(stage: Stage): Promise<void> {
  const { crowd, consumed } = await open(stage, { 'consumer.session.timeout.ms': 60_000 })
  const agent = await stage.agent()
  const stays = await crowd.join(agent, { ...uniform, instanceId: 'stays' })
  const leaves = await crowd.join(agent, { ...uniform, instanceId: 'comes-back' })
  await consumed()
  const kept = await partitionsOf(stays)
  const had = await partitionsOf(leaves)
  await crowd.leave(leaves)
  await sleep(quietMs)
  same('what the other member has meanwhile', await partitionsOf(stays), kept)
  const back = await crowd.join(agent, { ...uniform, instanceId: 'comes-back' })
  await consumed()
  same('what the member has after its return', await partitionsOf(back), had)
  for (const member of [...crowd.members]) await crowd.leave(member)
}

async function pattern(stage: Stage): Promise<void> {
  const prefix = unique('pattern')
  const helper = await stage.helper()
  const create = (topic: string) => helper.ask('createTopic', { topic, partitions: 1, configs: {} })
  const agent = await stage.agent()
  await create(`${prefix}-1`)
  await create(`${prefix}-other`)
  const { member: name } = await agent.ask('join', {
    ...uniform,
    group: await newGroup(stage.broker, 'consumer'),
    topics: [],
    pattern: `${prefix}-[0-9]+`,
    sessionTimeoutMs: 6_000,
  })
  const member = { agent, name }
  await receivesFrom(stage, member, `${prefix}-1`, 0)
  await create(`${prefix}-2`)
  await receivesFrom(stage, member, `${prefix}-2`, 0)
  same('the assignment', await partitionsOf(member), [`${prefix}-1-0`, `${prefix}-2-0`])
  await agent.ask('leave', { member: name })
}

/** Waits until the member is assigned the partition, and receives a record that is then written to it. */
async function receivesFrom(stage: Stage, member: Member, topic: string, partition: number): Promise<void> {
  const name = `${topic}-${partition}`
  await eventually(settleMs, `the assignment of ${name}`, async () => (await partitionsOf(member)).includes(name), 100)
  const records = [{ partition, value: name }]
  await (await stage.helper()).ask('produce', { topic, codec: 'none', acks: -1, idempotent: false, records })
  const hasArrived = async () =>
    (await member.agent.ask('received', { member: member.name })).records.some(({ value }) => value === name)
  await eventually(settleMs, `that the member receives a record of ${name}`, hasArrived, 100)
}
