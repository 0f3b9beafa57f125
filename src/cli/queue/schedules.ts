/** `queue schedules` and `queue unschedule`. */
import { exitCodes } from '../../base/errors.ts'
import type { ScheduleDescription } from '../../services/queues/schedules/api.ts'
import { listSchedulesApi, removeScheduleApi, unpackSchedule } from '../../services/queues/schedules/messages.ts'
import { type ClusterConnection, withCluster } from '../client/connection.ts'
import { requireSuccess, sendDirectQuery, sendDirectRequest } from '../client/direct-request.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { type Column, type Json, note, printable, show, tableOf } from '../terminal/output.ts'

export async function listSchedules(topic: string | undefined, flags: BrokerFlags & OutputFlags): Promise<void> {
  await withCluster(flags.brokers, async cluster => showSchedules(await read(cluster, topic ?? null), flags))
}

export async function removeSchedule(
  topic: string,
  name: string,
  flags: BrokerFlags & OutputFlags & { readonly yes?: boolean },
): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const found = (await read(cluster, topic)).filter(schedule => schedule.name === name)
    const what = printable(`schedule ${name} of topic ${topic}`)
    if (found.length === 0)
      throw new CliError(exitCodes.notFound, `there is no ${what}; 'tidelog queue schedules' lists them`)
    await showSchedules(found, flags)
    if (flags.yes !== true) return note(`nothing was removed; add --yes to remove ${what}`)
    const doing = `remove ${what}`
    const request = { doing, api: removeScheduleApi, body: { topic, name } }
    requireSuccess(doing, [await sendDirectRequest(cluster.addresses, request)])
    note(`removed ${what}; a program that sets it at its start will create it again`)
  })
}

async function read({ addresses }: ClusterConnection, topic: string | null): Promise<ScheduleDescription[]> {
  const request = { doing: 'list schedules', api: listSchedulesApi, body: { topic } }
  const response = await sendDirectQuery(addresses, request, whole => [whole])
  return response.schedules.map(unpackSchedule)
}

async function showSchedules(schedules: readonly ScheduleDescription[], flags: OutputFlags): Promise<void> {
  await show(flags.output, {
    data: schedules as unknown as Json,
    names: () => schedules.map(({ topic, name }) => `${topic}/${name}`),
    table: () => tableOf(columns, schedules),
  })
  for (const { topic, name, problem } of schedules)
    if (problem !== null) note(printable(`${topic}/${name} cannot add its job: ${problem}`))
}

const columns: readonly Column<ScheduleDescription>[] = [
  { title: 'topic', of: row => row.topic },
  { title: 'name', of: row => row.name },
  { title: 'when', of: row => (row.cron === null ? `every ${row.everyMs} ms` : `${row.cron} (${row.timeZone})`) },
  { title: 'next', of: row => timeText(row.nextMs) },
  { title: 'last', of: row => timeText(row.last?.tickMs ?? null) },
]

const timeText = (ms: number | null) => (ms === null ? null : new Date(ms).toISOString().replace('.000Z', 'Z'))
