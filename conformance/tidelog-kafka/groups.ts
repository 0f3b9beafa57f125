/** Members of `tidelog/kafka` in one group with those of other libraries, while records flow. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Agent } from '../harness/agent.ts'
import { holds, same } from '../harness/expect.ts'
import type { Assignor } from '../harness/protocol.ts'
import { type Client, type Stage, unique } from '../harness/stage.ts'
import { Crowd, type Member } from '../scenarios/crowd.ts'
import { Feed } from '../scenarios/feed.ts'
import { expectType, newGroup } from '../scenarios/new-groups.ts'
import { java, ours } from './clients.ts'

const partitions = 6
const settleMs = 60_000

/**
 * Replaces two members of the other library with ours, one at a time, and then back again. A group keeps its leader
 * while that is a member, so each library assigns partitions to the other in one of the two directions.
 */
export async function rollingDeploy(stage: Stage, other: Client, assignor: Assignor): Promise<void> {
  const own = await stage.agent()
  const foreign = await stage.another(other)
  await underLoad(stage, unique('deploy'), async (crowd, settle) => {
    const join = (agent: Agent) => settle(crowd.join(agent, { commit: true, assignor }))
    let members = [await join(foreign), await join(foreign)]
    for (const agent of [own, foreign]) {
      const replacements = []
      for (const member of members.toReversed()) {
        replacements.push(await join(agent))
        await settle(crowd.leave(member))
      }
      members = replacements
    }
  })
}

/** Replaces two classic members of a library with ours that use KIP-848, and back. */
export async function changeOfProtocol(stage: Stage, other: Client): Promise<void> {
  const group = await newGroup(stage.broker, 'consumer')
  const deploys = [
    { agent: await stage.another(other), protocol: 'classic', assignor: 'range' },
    { agent: await stage.agent(), protocol: 'consumer', assignor: 'uniform' },
  ] as const
  await underLoad(stage, group, async (crowd, settle) => {
    const members: Member[] = []
    for (const [i, { agent, ...membership }] of [...deploys, deploys[0]].entries()) {
      for (const former of [members.shift(), members.shift()]) {
        members.push(await settle(crowd.join(agent, { commit: true, ...membership })))
        if (former !== undefined) await settle(crowd.leave(former))
      }
      // In tidelog, a group turns back into a classic one only when it is empty (docs/differences.md).
      if (i < deploys.length || stage.broker.kind === 'apache-kafka')
        await expectType(stage.broker, group, membership.protocol)
    }
  })
}

/** The first member is the group's leader, whose restart takes another path through the protocol than a follower's. */
export async function staticMembers(stage: Stage): Promise<void> {
  const own = await stage.agent()
  const foreign = await stage.another(java)
  const assignmentOf = ({ agent, name }: Member) => agent.ask('assignment', { member: name })
  await underLoad(stage, unique('deploy'), async (crowd, settle) => {
    const join = (agent: Agent, instanceId: string) =>
      settle(crowd.join(agent, { commit: true, instanceId, sessionTimeoutMs: 15_000 }))
    const restarting = { leader: await join(own, 'leader'), follower: await join(own, 'follower') }
    const witness = await join(foreign, 'witness')
    const before = await assignmentOf(witness)
    for (const [instanceId, member] of Object.entries(restarting)) {
      const { partitions } = await assignmentOf(member)
      await crowd.leave(member)
      const restarted = await assignmentOf(await join(own, instanceId))
      same(`the assignment of the restarted ${instanceId}`, restarted.partitions, partitions)
    }
    same("the assignment of Java's member", await assignmentOf(witness), before)
  })
}

/** Waits for a change of the members, then until each partition has one owner, and until those have caught up. */
type Settle = <T>(change: Promise<T>) => Promise<T>

/** No record may be lost, and none may come again once a member of ours has handled it. */
async function underLoad(
  stage: Stage,
  group: string,
  script: (crowd: Crowd, settle: Settle) => Promise<void>,
): Promise<void> {
  const feed = await Feed.open(stage, 'deploy', partitions)
  const crowd = new Crowd(group, feed.topic, partitions)
  const settle: Settle = async change => {
    const result = await change
    await crowd.settle(settleMs)
    await crowd.receiveAll(
      feed.ends.map(end => end + 1),
      settleMs,
    )
    return result
  }
  let isDone = false
  const produce = async () => {
    for (; !isDone; await sleep(100)) await feed.more()
  }
  const played = script(crowd, settle).finally(() => {
    isDone = true
  })
  await Promise.all([played, produce()])
  await crowd.receiveAll(feed.ends, settleMs)

  const inOrder = crowd.deliveries.toSorted((one, other) => one.atMs! - other.atMs!)
  for (const [place, deliveries] of Map.groupBy(inOrder, ({ partition, offset }) => `${partition}@${offset}`)) {
    const clients = deliveries.map(({ client }) => client)
    holds(!clients.slice(0, -1).includes(ours.program.client), `record ${place} went to ${clients.join(', then to ')}`)
  }
}
