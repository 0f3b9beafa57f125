/** `queue ls` and `queue info`. A count that is not known is null, and a dash in a table. */

import { countQueuesApi, groupsPerRequestMax, unpackDescription } from '../../services/queues/messages.ts'
import { type LastError, lastErrorOf } from '../../services/queues/model/api.ts'
import { type ShownCounts, type ShownQueue, shownQueues } from '../../services/queues/model/counts.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { withCluster } from '../client/connection.ts'
import { sendDirectQuery, sendUntilCoordinated } from '../client/direct-request.ts'
import { knownGroups, requireQueue } from '../group/describe.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { type Column, counted, type Json, note, paint, printable, show, tableOf } from '../terminal/output.ts'
import { jobText } from './jobs.ts'

interface Listed {
  readonly id: string
  /** Why the group's coordinator could not describe the group, or null if it did. */
  readonly problem: string | null
  readonly queues: readonly ShownQueue[]
}

export async function listQueues(flags: BrokerFlags & OutputFlags): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const { groups: all, missing } = await knownGroups(cluster)
    const ids = all.flatMap(({ id, groupType }) => (groupType === 'share' ? id : [])).sort()
    if (missing !== null && ids.length === 0) throw missing
    const groups: Listed[] = []
    for (let at = 0; at < ids.length; at += groupsPerRequestMax) {
      const body = { groupIds: ids.slice(at, at + groupsPerRequestMax) }
      const request = { doing: 'list queues', api: countQueuesApi, body }
      const response = await sendUntilCoordinated(cluster.addresses, request, ({ groups }) => groups)
      for (const group of response.groups) {
        if (group.errorCode === kafkaErrors.GROUP_ID_NOT_FOUND) continue
        const queues = shownQueues(group.partitions.map(unpackDescription))
        groups.push({ id: group.groupId, problem: group.errorCode === 0 ? null : group.message, queues })
      }
    }
    const rows = groups.flatMap(({ id, queues }): Row[] =>
      queues.length === 0 ? [{ id }] : queues.map(queue => ({ id, ...queue })),
    )
    await show(flags.output, {
      data: groups.map(group => ({
        ...group,
        queues: group.queues.map(({ partitions: _, ...totals }) => totals),
      })),
      names: () => groups.map(({ id }) => id),
      table: () => tableOf<Row>([{ title: 'group', of: row => row.id ?? null }, topicColumn, ...countColumns], rows),
    })
    for (const { id, problem, queues } of groups) {
      if (problem !== null) note(printable(`${id}: ${problem}`))
      noteProblems(id, queues)
    }
    if (missing !== null) throw missing
  })
}

export async function describeQueue(id: string, flags: BrokerFlags & OutputFlags): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const { state, members } = await requireQueue(cluster, id)
    const request = { doing: `describe queue ${id}`, api: countQueuesApi, body: { groupIds: [id] } }
    const { groups } = await sendDirectQuery(cluster.addresses, request, response => response.groups)
    const described = groups.flatMap(({ partitions }) => partitions.map(unpackDescription))
    const queues = shownQueues(described).map(queue => ({
      ...queue,
      lastError: lastErrorOf(described.filter(({ topic }) => topic === queue.topic)),
    }))
    const rows = queues.flatMap(({ partitions, ...totals }): Row[] => [
      ...partitions.map(one => ({ topic: totals.topic, ...one })),
      ...(partitions.length > 1 ? [{ ...totals, partition: 'all' }] : []),
    ])
    const columns: Column<Row>[] = [
      topicColumn,
      { title: 'partition', of: row => row.partition ?? null, right: true },
      { title: 'start', of: row => row.startOffset ?? null, right: true },
      ...countColumns,
    ]
    const consumers = members.length === 0 ? '' : `, ${counted(members.length, 'share consumer')}`
    await show(flags.output, {
      data: { id, state, members, queues } as unknown as Json,
      names: () =>
        queues.flatMap(({ topic, partitions }) => partitions.map(({ partition }) => `${topic}/${partition}`)),
      table: () =>
        `${paint('bold', printable(id))}  ${counted(queues.length, 'topic')}${consumers}\n\n${tableOf(columns, rows)}${queues.map(lastErrorText).join('')}`,
    })
    noteProblems(id, queues)
  })
}

function lastErrorText({ topic, lastError }: { readonly topic: string; readonly lastError: LastError | null }): string {
  if (lastError === null) return ''
  const { partition, offset, atMs, text } = lastError
  const lines = text.split('\n').map(line => `  ${printable(line)}\n`)
  return `\nlast error, of ${topic}/${partition} at offset ${offset}, ${new Date(atMs).toISOString()}:\n${lines.join('')}`
}

type Row = Partial<ShownCounts> & {
  readonly id?: string
  readonly topic?: string
  readonly partition?: number | string
  readonly startOffset?: number | null
}

const topicColumn: Column<Row> = { title: 'topic', of: row => row.topic ?? null }

const countColumns: readonly Column<Row>[] = [
  ...(['ready', 'locked', 'delayed', 'blocked', 'dead', 'expired'] as const).map(title => ({
    title,
    of: (row: Row) => row[title] ?? null,
    right: true,
  })),
  { title: 'oldest', of: row => ageText(row.oldestAgeMs ?? null), right: true },
]

function noteProblems(id: string, queues: readonly ShownQueue[]): void {
  for (const { topic, partitions, deadLetterProblem, isPaused } of queues) {
    const say = (text: string) => note(printable(`${id} on ${topic}: ${text}`))
    const sum = (of: 'deadLettersWaiting' | 'badDelayHeaders') => partitions.reduce((n, one) => n + (one[of] ?? 0), 0)
    const unknown = partitions.filter(({ problem }) => problem !== null)
    if (unknown.length > 0) say(`no counts of ${counted(unknown.length, 'partition')}. ${unknown[0]?.problem}`)
    if (isPaused === true) say(`paused; 'tidelog queue resume' lets it deliver again`)
    if (partitions.some(one => one.isMemoryFull))
      say("a leader's memory for queues is full, so later jobs wait until others have finished")
    const holding = partitions.flatMap(one =>
      one.holdsLog ? jobText({ topic, ...one, offset: one.startOffset ?? 0 }) : [],
    )
    if (holding.length > 0)
      say(
        `unfinished jobs keep records beyond retention.ms in ${counted(holding.length, 'partition')}, from ${holding.slice(0, 3).join(', ')} on`,
      )
    if (deadLetterProblem !== null)
      say(`${counted(sum('deadLettersWaiting'), 'dead letter')} cannot be written. ${deadLetterProblem}`)
    if (sum('badDelayHeaders') > 0)
      say(`ignored ${counted(sum('badDelayHeaders'), 'tidelog-deliver-after header')} without a number`)
  }
}

/** Formats an age in its two largest units: `3m05s`, `2d04h`. */
function ageText(ageMs: number | null): string | null {
  if (ageMs === null) return null
  const seconds = Math.floor(ageMs / 1000)
  const pair = (small: number, perLarge: number, units: string) =>
    `${Math.floor(small / perLarge)}${units[0]}${String(small % perLarge).padStart(2, '0')}${units[1]}`
  if (seconds < 60) return `${seconds}s`
  if (seconds < 3600) return pair(seconds, 60, 'ms')
  return seconds < 86_400 ? pair(Math.floor(seconds / 60), 60, 'hm') : pair(Math.floor(seconds / 3600), 24, 'dh')
}
