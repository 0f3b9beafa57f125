/** kafka-share-groups: a group with a member, what is refused while it lives, and resetting and deleting afterwards. */
import { apis } from '../../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../../src/wire/kafka-errors.ts'
import { eventually } from '../../../test/support/waiting.ts'
import { Unsupported } from '../../harness/agent.ts'
import { same } from '../../harness/expect.ts'
import { connectToCoordinator } from '../../scenarios/coordinator.ts'
import { serves } from '../../scenarios/served.ts'
import type { Play } from '../play.ts'
import { rowsOf, type Tools } from '../tools.ts'

const JOINED_MS = 30_000

export const shareGroups: Play = {
  name: 'kafka-share-groups',
  limitMs: 120_000,
  async run(tools, { broker, unique }) {
    const api = apis.shareGroupHeartbeat
    if (!(await serves(broker, api))) throw new Unsupported('the broker has no share groups')
    const group = unique('share-tool')
    const topic = unique('share-tool-jobs')
    await tools.ok('kafka-topics', ['--create', '--topic', topic, '--partitions', '1'])
    await tools.ok('kafka-console-producer', ['--topic', topic], 'a\nb\nc\n')

    // The member is played here, which saves a JVM.
    await using client = await eventually(JOINED_MS, 'a coordinator', () => connectToCoordinator(broker, group))
    const member = { groupId: group, memberId: 'worker', memberEpoch: 0 }
    const isAssigned = async () => {
      const { errorCode, memberEpoch, assignment } = await client.call(api, 1, {
        ...member,
        subscribedTopicNames: [topic],
      })
      if (errorCode === 0) member.memberEpoch = memberEpoch
      return assignment?.topicPartitions.length === 1
    }
    await eventually(JOINED_MS, 'that the member has its partition', isAssigned, 300)
    await withMember(tools, group, topic)
    same(
      'the result of leaving',
      kafkaErrorName((await client.call(api, 1, { ...member, memberEpoch: -1 })).errorCode),
      'NONE',
    )
    await withoutMember(tools, group, topic)
  },
}

const tool = (tools: Tools, group: string, ...args: readonly string[]) =>
  tools.ok('kafka-share-groups', ['--group', group, ...args])

/** The start offset and the lag of each partition. */
async function offsetsOf(tools: Tools, group: string): Promise<string[][]> {
  return rowsOf(await tool(tools, group, '--describe', '--offsets'), group).map(row => row.slice(3))
}

async function withMember(tools: Tools, group: string, topic: string): Promise<void> {
  const stable = await tools.ok('kafka-share-groups', ['--list', '--state', 'stable'])
  same('the group among the stable ones', rowsOf(stable, group), [[group, 'Stable']])
  const types = rowsOf(await tools.ok('kafka-groups', ['--list']), group)
  same('the type and the protocol of the group', types, [[group, 'Share', 'share']])
  const [state = []] = rowsOf(await tool(tools, group, '--describe', '--state'), group)
  same('state and members', state.slice(-2), ['Stable', '1'])
  const [member = []] = rowsOf(await tool(tools, group, '--describe', '--members'), group)
  same('the member and its assignment', [member[1], member.at(-1)], ['worker', `${topic}:0`])
  same('the offsets before the first fetch', await offsetsOf(tools, group), [['-', '-']])

  const refused = (args: readonly string[], reason: RegExp) =>
    tools.refused('kafka-share-groups', ['--group', group, ...args], reason)
  await refused(['--reset-offsets', '--topic', topic, '--to-earliest', '--execute'], /not empty/i)
  await refused(['--delete-offsets', '--topic', topic], /not empty|has members/i)
  await refused(['--delete'], /not EMPTY|GroupNotEmptyException/)
}

async function withoutMember(tools: Tools, group: string, topic: string): Promise<void> {
  await tool(tools, group, '--reset-offsets', '--topic', topic, '--to-earliest', '--execute')
  same('the offsets after --to-earliest', await offsetsOf(tools, group), [['0', '3']])
  await tool(tools, group, '--reset-offsets', '--all-topics', '--to-latest', '--execute')
  same('the offsets after --to-latest', await offsetsOf(tools, group), [['3', '0']])
  const told = await tool(tools, group, '--delete-offsets', '--topic', topic)
  same('what deleting the offsets says', rowsOf(told, topic), [[topic, 'Successful']])
  same('the offsets after their deletion', await offsetsOf(tools, group), [])
  await tool(tools, group, '--delete')
  same('the group after its deletion', rowsOf(await tools.ok('kafka-share-groups', ['--list']), group), [])
}
