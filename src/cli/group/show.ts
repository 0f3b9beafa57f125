/** `group ls` and `group info`: list and describe groups. */
import { lagIn } from '../../services/gateway/lag.ts'
import { type ClusterConnection, offsetAt, withCluster } from '../client/connection.ts'
import { attempt } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, type Json, note, paint, printable, show, tableOf } from '../terminal/output.ts'
import { committedOf, type GroupFacts, knownGroups, requireGroup } from './describe.ts'
import type { MemberFacts } from './members.ts'
import { withoutCommitOf, withoutCommitTable } from './without-commit.ts'

interface ListedGroup {
  readonly id: string
  readonly state: string
  readonly protocolType: string
  readonly type: string
}

export async function listGroups(flags: BrokerFlags & OutputFlags): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const { groups: listed, missing } = await knownGroups(cluster)
    if (missing !== null && listed.length === 0) throw missing
    const groups: ListedGroup[] = listed
      .map(({ id, state, protocolType, groupType }) => ({ id, state, protocolType, type: groupType ?? 'classic' }))
      .sort((a, b) => (a.id < b.id ? -1 : 1))
    await show(flags.output, {
      data: groups.map(group => ({ ...group })),
      names: () => groups.map(({ id }) => id),
      table: () =>
        tableOf<ListedGroup>(
          [
            { title: 'id', of: group => group.id },
            { title: 'state', of: group => group.state },
            { title: 'protocol', of: group => group.protocolType || null },
            { title: 'type', of: group => group.type },
          ],
          groups,
        ),
    })
    if (missing !== null) throw missing
  })
}

interface ShownOffset {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly metadata: string
  /** The end offset. Null if the topic was deleted or the partition has no leader. */
  readonly end: number | null
  readonly lag: number | null
}

export async function describeGroup(id: string, flags: BrokerFlags & OutputFlags): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const group = await requireGroup(cluster, id)
    const { offsets, lacksLeader } = await offsetsWithLag(cluster, group)
    const withoutCommit = await withoutCommitOf(cluster, group, offsets)
    const { coordinator: _, ...facts } = group
    const known = offsets.flatMap(offset => offset.lag ?? [])
    // A group without committed offsets has no known position, so its lag is unknown.
    const isUnknown = known.length === 0 || (group.type === 'share' ? known.length < offsets.length : lacksLeader)
    const lag = isUnknown ? null : known.reduce((sum, one) => sum + one, 0)
    const lagText = lag === null ? '-' : `${lag}${withoutCommit.length > 0 ? ' (incomplete)' : ''}`
    await show(flags.output, {
      data: { ...facts, offsets, withoutCommit, lag } as unknown as Json,
      names: () => offsets.map(({ topic, partition }) => `${topic}/${partition}`),
      table: () =>
        `${headOf(group, lagText)}${memberTable(group.members)}${offsetTable(offsets)}${withoutCommitTable(withoutCommit)}`,
    })
    if (group.type === 'share' && flags.output === 'table')
      note("the lag is the number of unfinished records; 'tidelog queue info' shows their states")
  })
}

async function offsetsWithLag(cluster: ClusterConnection, group: GroupFacts) {
  const committed = await committedOf(cluster, group)
  const topics = await cluster.topics([...new Set(committed.map(({ topic }) => topic))])
  const leaders = new Map(
    topics.flatMap(({ name, partitions }) =>
      partitions.map(({ partition, leader }) => [`${name}/${partition}`, leader] as const),
    ),
  )
  const questions = committed.flatMap(({ topic, partition }) => {
    const leader = leaders.get(`${topic}/${partition}`) ?? -1
    return leader < 0 ? [] : [{ topic, partition, leader }]
  })
  const answers = await attempt(`read the lag of group ${group.id}`, () => cluster.offsets(questions, offsetAt.end))
  const ends = new Map(answers.map(({ topic, partition, offset }) => [`${topic}/${partition}`, offset]))
  const offsets = committed.map((position): ShownOffset => {
    const end = ends.get(`${position.topic}/${position.partition}`) ?? null
    const {
      lag = end === null ? null : lagIn({ logStartOffset: 0, highWatermark: end }, position.offset, 'withDeleted'),
      ...place
    } = position
    return { ...place, end, lag }
  })
  const lacksLeader = committed.some(({ topic, partition }) => (leaders.get(`${topic}/${partition}`) ?? 0) < 0)
  return { offsets, lacksLeader }
}

function headOf({ id, type, state, protocolType, protocol, members }: GroupFacts, lag: string): string {
  const protocols = [type === 'classic' ? protocolType : '', protocol].filter(text => text !== '')
  const facts = [state, `${type} group`, ...protocols, counted(members.length, 'member'), `lag ${lag}`]
  return `${paint('bold', printable(id))}  ${printable(facts.join(', '))}\n`
}

function memberTable(members: readonly MemberFacts[]): string {
  if (members.length === 0) return ''
  const tasks = (['active', 'standby'] as const).map(role => ({
    title: `${role} tasks`,
    of: (member: MemberFacts) => member.tasks?.[role].join(',') || null,
  }))
  const table = tableOf<MemberFacts>(
    [
      { title: 'member', of: member => `${member.instanceId ?? member.id}${member.stopped ? ' (stopped)' : ''}` },
      { title: 'client', of: member => member.clientId },
      { title: 'host', of: member => member.clientHost.replace(/^\//, '') },
      ...(members[0]?.tasks === undefined ? [] : tasks),
      { title: 'partitions', of: member => assignmentText(member.assignment) },
    ],
    members,
  )
  return `\n${table}`
}

function assignmentText(assignment: MemberFacts['assignment']): string | null {
  if (assignment === null || assignment.length === 0) return null
  return assignment.map(({ topic, partitions }) => `${topic}:${partitions.join(',')}`).join(' ')
}

function offsetTable(offsets: readonly ShownOffset[]): string {
  if (offsets.length === 0) return ''
  const table = tableOf<ShownOffset>(
    [
      { title: 'topic', of: row => row.topic },
      { title: 'partition', of: row => row.partition, right: true },
      { title: 'offset', of: row => row.offset, right: true },
      { title: 'end', of: row => row.end, right: true },
      { title: 'lag', of: row => row.lag, right: true },
    ],
    offsets,
  )
  return `\n${table}`
}
