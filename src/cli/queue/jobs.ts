/** `queue jobs`, `queue job`, `queue cancel`, `queue promote`, `queue pause` and `queue resume`. */
import { exitCodes } from '../../base/errors.ts'
import { changeJobApi, listQueueJobsApi, pauseQueueApi, showJobApi } from '../../services/queues/messages.ts'
import type { JobAddress } from '../../services/queues/model/api.ts'
import type { JobHandle } from '../../services/queues/model/found-job.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { withCluster } from '../client/connection.ts'
import { requireSuccess, sendDirectQuery, sendDirectRequest } from '../client/direct-request.ts'
import { requireQueue } from '../group/describe.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { type Column, type Json, note, printable, show, tableOf } from '../terminal/output.ts'

type Flags = BrokerFlags & OutputFlags
type Job = Body<typeof listQueueJobsApi.response>['jobs'][number]

const timeTitles = { ready: 'added', blocked: 'added', locked: 'until', delayed: 'due', dead: 'died' } as const
const cellCharsMax = 60
/** Longer than the broker waits for a cancellation to become durable. */
const cancelMsMax = 35_000

export type NamedJob = JobAddress | JobHandle

export const jobText = (job: NamedJob) =>
  'id' in job ? `${job.topic}:${job.id}` : `${job.topic}/${job.partition}/${job.offset}`

export const changeRequest = (change: string, groupId: string, job: NamedJob) => ({
  api: changeJobApi,
  body: { groupId, change, id: null, partition: -1, offset: -1, ...job },
})

export async function listJobs(
  groupId: string,
  topic: string,
  flags: Flags & { readonly state: keyof typeof timeTitles; readonly limit: number },
): Promise<void> {
  const { state, limit } = flags
  await withCluster(flags.brokers, async cluster => {
    await requireQueue(cluster, groupId)
    const doing = `list the ${state} jobs of queue ${groupId}`
    const jobs: Job[] = []
    let after: string | null = null
    do {
      const body = { groupId, topic, state, limit: Math.min(limit - jobs.length, 500), after }
      const page: Body<typeof listQueueJobsApi.response> = await sendDirectQuery(
        cluster.addresses,
        { doing, api: listQueueJobsApi, body },
        whole => [whole],
      )
      jobs.push(...page.jobs)
      after = page.next
    } while (after !== null && jobs.length < limit)
    const cell = (text: string | null) => text?.split('\n')[0]?.slice(0, cellCharsMax) ?? null
    const columns: Column<Job>[] = [
      { title: 'job', of: job => jobText({ topic, ...job }) },
      { title: 'deliveries', of: ({ deliveries }) => (deliveries < 0 ? null : deliveries), right: true },
      { title: timeTitles[state], of: job => new Date(job.timeMs).toISOString() },
      { title: 'value', of: job => cell(job.value?.text ?? null) },
      { title: 'error', of: job => cell(job.error) },
    ]
    await show(flags.output, {
      data: jobs.map(job => ({
        topic,
        ...job,
        deliveries: job.deliveries < 0 ? null : job.deliveries,
      })) as unknown as Json,
      names: () => jobs.map(job => jobText({ topic, ...job })),
      table: () => tableOf(columns, jobs),
    })
    if (after !== null) note('there may be more; raise --limit to see them')
  })
}

export async function showJob(groupId: string, handle: JobHandle, flags: Flags): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    await requireQueue(cluster, groupId)
    const what = printable(`job ${jobText(handle)} of queue ${groupId}`)
    const request = { doing: `show ${what}`, api: showJobApi, body: { groupId, ...handle } }
    const response = await sendDirectQuery(cluster.addresses, request, whole => [whole])
    if (response.job === null) throw new CliError(exitCodes.notFound, `there is no unfinished ${what}, and no result`)
    const job = {
      topic: handle.topic,
      ...response.job,
      timestampMs: response.job.timestampMs < 0 ? null : response.job.timestampMs,
      untilMs: response.job.untilMs < 0 ? null : response.job.untilMs,
    }
    const { state, deliveries, progress, result, error } = job
    const [added, until] = [job.timestampMs, job.untilMs].map(ms => (ms === null ? null : new Date(ms).toJSON()))
    const facts = { job: jobText(job), state, deliveries, added, until, key: job.key?.text, value: job.value?.text }
    const lines = Object.entries({ ...facts, progress, result, error }).flatMap(([name, fact]) =>
      fact == null
        ? []
        : `${name.padEnd(12)}${String(fact)
            .split('\n')
            .map(line => printable(line))
            .join('\n'.padEnd(13))}\n`,
    )
    await show(flags.output, { data: job as unknown as Json, names: () => [jobText(job)], table: () => lines.join('') })
  })
}

export async function changeJob(
  change: 'cancel' | 'promote',
  groupId: string,
  job: NamedJob,
  flags: Flags & { readonly yes?: boolean },
): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const { coordinator } = await requireQueue(cluster, groupId)
    const what = printable(`job ${jobText(job)} of queue ${groupId}`)
    if (change === 'cancel' && flags.yes !== true) return note(`nothing was cancelled; add --yes to cancel ${what}`)
    const doing = `${change} ${what}`
    const done = change === 'cancel' ? 'cancelled' : 'promoted'
    const request = { doing, ...changeRequest(change, groupId, job), waitMs: cancelMsMax }
    const response = await sendDirectRequest([coordinator], request)
    requireSuccess(doing, [response])
    const { outcome } = response
    if (outcome === 'unknown') throw new CliError(exitCodes.notFound, `there is no ${what}`)
    if (outcome === 'locked') throw new CliError(exitCodes.runtime, `${what} is not ${done}: a worker has locked it`)
    await show(flags.output, {
      data: { id: groupId, ...('id' in job ? { topic: job.topic, jobId: job.id } : job), outcome } as Json,
      names: () => [jobText(job)],
      table: () => (outcome === done ? `${done} ${what}\n` : `${what} was finished already\n`),
    })
  })
}

export async function pauseQueue(groupId: string, isPaused: boolean, flags: Flags): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    // A deleted queue keeps its configs, so resuming needs no queue.
    if (isPaused) await requireQueue(cluster, groupId)
    const doing = `${isPaused ? 'pause' : 'resume'} queue ${groupId}`
    const request = { doing, api: pauseQueueApi, body: { groupId, isPaused } }
    requireSuccess(doing, [await sendDirectRequest(cluster.addresses, request)])
    await show(flags.output, {
      data: { id: groupId, isPaused },
      names: () => [groupId],
      table: () => `${isPaused ? 'paused' : 'resumed'} queue ${printable(groupId)}\n`,
    })
  })
}
