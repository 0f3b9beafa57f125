/** kafka-streams-groups: a group with a member, what is refused while it lives, and its offsets and internal topics afterwards. */
import { wordCount } from '../../../src/coordinator/groups/streams/testing/topologies.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../../src/wire/kafka-errors.ts'
import type { Draft } from '../../../src/wire/messages/schema.ts'
import { eventually } from '../../../test/support/waiting.ts'
import { Unsupported } from '../../harness/agent.ts'
import { holds, same } from '../../harness/expect.ts'
import { connectToCoordinator } from '../../scenarios/coordinator.ts'
import { serves } from '../../scenarios/served.ts'
import type { Play } from '../play.ts'
import { rowsOf, type Tools } from '../tools.ts'

const JOINED_MS = 30_000

export const streamsGroups: Play = {
  name: 'kafka-streams-groups',
  limitMs: 120_000,
  async run(tools, { broker, unique }) {
    if (!(await serves(broker, apis.streamsGroupHeartbeat))) throw new Unsupported('the broker has no streams groups')
    const group = unique('streams-tool')
    const topic = unique('streams-tool-input')
    await tools.ok('kafka-topics', ['--create', '--topic', topic, '--partitions', '1'])
    await tools.ok('kafka-console-producer', ['--topic', topic], 'a\nb\nc\n')

    // The member is played here, which saves a JVM.
    await using client = await eventually(JOINED_MS, 'a coordinator', () => connectToCoordinator(broker, group))
    const member = { groupId: group, memberId: 'thread', memberEpoch: 0 }
    const heartbeat = (more: Partial<Draft<typeof apis.streamsGroupHeartbeat.request>>) =>
      client.call(apis.streamsGroupHeartbeat, 0, { ...member, ...more })
    const join = { topology: wordCount(group, topic), processId: 'process', rebalanceTimeoutMs: 60_000 }
    const assigned = async () => {
      const { errorCode, memberEpoch, activeTasks } = await heartbeat(
        member.memberEpoch === 0 ? { ...join, activeTasks: [], standbyTasks: [], warmupTasks: [] } : {},
      )
      if (errorCode === 0) member.memberEpoch = memberEpoch
      return activeTasks?.length === 2
    }
    await eventually(JOINED_MS, 'that the member has its tasks', assigned, 300)
    const { topics } = await client.call(apis.offsetCommit, 9, {
      ...member,
      generationIdOrMemberEpoch: member.memberEpoch,
      topics: [{ name: topic, partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: '' }] }],
    })
    same('the result of the commit', kafkaErrorName(topics[0]!.partitions[0]!.errorCode), 'NONE')

    await withMember(tools, group, topic)
    same('the result of leaving', kafkaErrorName((await heartbeat({ memberEpoch: -1 })).errorCode), 'NONE')
    await withoutMember(tools, group, topic)
  },
}

const tool = (tools: Tools, group: string, ...args: readonly string[]) =>
  tools.ok('kafka-streams-groups', ['--group', group, ...args])

async function offsetOf(tools: Tools, group: string, topic: string): Promise<string | undefined> {
  const rows = rowsOf(await tool(tools, group, '--describe', '--offsets', '--verbose'), group)
  return rows.find(row => row[1] === topic)?.[3]
}

async function withMember(tools: Tools, group: string, topic: string): Promise<void> {
  const stable = await tools.ok('kafka-streams-groups', ['--list', '--state', 'stable'])
  same('the group among the stable ones', rowsOf(stable, group), [[group, 'Stable']])
  const types = rowsOf(await tools.ok('kafka-groups', ['--list']), group)
  same('the type and the protocol of the group', types, [[group, 'Streams', 'streams']])
  const [state = []] = rowsOf(await tool(tools, group, '--describe', '--state'), group)
  same('state and members', state.slice(-2), ['Stable', '1'])
  const [member = []] = rowsOf(await tool(tools, group, '--describe', '--members'), group)
  same('the member', member.slice(1).join(' '), 'thread process test ACTIVE: 0:[0]; 1:[0];')
  same('the committed offset', await offsetOf(tools, group, topic), '1')

  const refused = (args: readonly string[], reason: RegExp) =>
    tools.refused('kafka-streams-groups', ['--group', group, ...args], reason)
  await refused(['--reset-offsets', '--input-topic', topic, '--to-earliest', '--execute'], /is inactive/)
  await refused(['--delete-offsets', '--input-topic', topic], /actively subscribed/)
  await refused(['--delete'], /not EMPTY|GroupNotEmptyException/)
}

async function withoutMember(tools: Tools, group: string, topic: string): Promise<void> {
  await tool(tools, group, '--reset-offsets', '--input-topic', topic, '--to-latest', '--execute')
  const { out } = await tools.run('kafka-streams-groups', [
    '--group',
    group,
    '--reset-offsets',
    '--input-topic',
    topic,
    '--shift-by',
    '-1',
    '--dry-run',
  ])
  same('what a shift after --to-latest would set', rowsOf(out, group), [[group, topic, '0', '2']])
  const told = await tool(tools, group, '--delete-offsets', '--input-topic', topic)
  same('what deleting the offsets says', rowsOf(told, topic), [[topic, '0', 'Successful']])

  const internalTopics = async () =>
    (await tools.ok('kafka-topics', ['--list'])).split('\n').filter(name => name.startsWith(`${group}-`)).length
  same('the number of internal topics', await internalTopics(), 3)
  await tool(tools, group, '--delete', '--delete-all-internal-topics')
  await eventually(JOINED_MS, 'that the internal topics are deleted', async () => (await internalTopics()) === 0, 300)
  holds(!(await tools.ok('kafka-streams-groups', ['--list'])).split('\n').includes(group), 'a deleted group is listed')
}
