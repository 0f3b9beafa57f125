/** `queue retry` and `queue discard`, which handle a queue's dead letters. */

import { exitCodes } from '../../base/errors.ts'
import { discardDeadJobsApi, retryDeadLettersApi } from '../../services/queues/messages.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { withCluster } from '../client/connection.ts'
import { requireSuccess, sendDirectRequest } from '../client/direct-request.ts'
import { requireQueue } from '../group/describe.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, note, printable, show } from '../terminal/output.ts'
import { changeRequest, jobText, type NamedJob } from './jobs.ts'

/** Retrying millions of dead letters takes minutes. */
const waitMs = 3_600_000

export async function retryQueue(
  id: string,
  flags: BrokerFlags & OutputFlags & { readonly job?: NamedJob },
): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const { coordinator } = await requireQueue(cluster, id)
    const doing = `retry the dead letters of queue ${id}`
    // Send the request to one node only, without a fallback. A second request would also retry the records that have
    // failed again meanwhile.
    const { job } = flags
    const response = await (job === undefined
      ? sendDirectRequest([coordinator], { doing, api: retryDeadLettersApi, body: { groupId: id }, waitMs })
      : sendDirectRequest([coordinator], { doing, ...changeRequest('retry', id, job), waitMs }))
    if (response.errorCode === kafkaErrors.INVALID_CONFIG) {
      const remedy = `'tidelog queue reset' delivers records again from an offset`
      throw new CliError(
        exitCodes.runtime,
        `queue ${id} has no dead-letter topic, so it keeps no dead records; ${remedy}`,
      )
    }
    requireSuccess(doing, [response])
    const { retried, skipped } = response
    if (job !== undefined && retried + skipped === 0) throw noDeadJob(id, job)
    const rest =
      skipped === 0
        ? ''
        : `; skipped ${counted(skipped, 'letter')} whose record is deleted without a copy, unfinished, retried already, replaced by a job with its id, was delivered again by a reset, or died in an earlier topic of that name or at the source of a link`
    await show(flags.output, {
      data: { id, retried, skipped },
      names: () => [id],
      table: () => `retried ${counted(retried, 'record')}${rest}\n`,
    })
  })
}

export async function discardDead(
  id: string,
  flags: BrokerFlags & OutputFlags & { readonly job?: NamedJob; readonly olderThan?: number; readonly yes?: boolean },
): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const { coordinator } = await requireQueue(cluster, id)
    const { job, olderThan: olderThanMs = 0 } = flags
    const which = job ? `the dead job ${jobText(job)}` : `${olderThanMs > 0 ? 'the older' : 'all'} dead jobs`
    const doing = printable(`discard ${which} of queue ${id}`)
    if (flags.yes !== true) return note(`nothing was discarded; add --yes to ${doing}`)
    const body = { groupId: id, topic: null, id: null, partition: -1, offset: -1, olderThanMs, ...job }
    const response = await sendDirectRequest([coordinator], { doing, api: discardDeadJobsApi, body, waitMs })
    requireSuccess(doing, [response])
    const { discarded } = response
    if (job !== undefined && discarded === 0) throw noDeadJob(id, job)
    await show(flags.output, {
      data: { id, discarded },
      names: () => [id],
      table: () => `discarded ${counted(discarded, 'job')}\n`,
    })
  })
}

const noDeadJob = (id: string, job: NamedJob) =>
  new CliError(
    exitCodes.notFound,
    `queue ${id} has no dead job ${jobText(job)}; 'tidelog queue jobs ${id} ${job.topic} --state dead' lists them`,
  )
