/** `queue retry`: redelivers a queue's dead letters. */

import { exitCodes } from '../../base/errors.ts'
import { retryDeadJobApi, retryDeadLettersApi } from '../../services/queues/messages.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { withCluster } from '../client/connection.ts'
import { requireSuccess, sendDirectRequest } from '../client/direct-request.ts'
import { requireQueue } from '../group/describe.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, show } from '../terminal/output.ts'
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
      : 'id' in job
        ? sendDirectRequest([coordinator], { doing, ...changeRequest('retry', id, job), waitMs })
        : sendDirectRequest([coordinator], { doing, api: retryDeadJobApi, body: { groupId: id, ...job }, waitMs }))
    if (response.errorCode === kafkaErrors.INVALID_CONFIG) {
      const remedy = `'tidelog queue reset' delivers records again from an offset`
      throw new CliError(
        exitCodes.runtime,
        `queue ${id} has no dead-letter topic, so it keeps no dead records; ${remedy}`,
      )
    }
    requireSuccess(doing, [response])
    const { retried, skipped } = response
    if (job !== undefined && retried + skipped === 0)
      throw new CliError(
        exitCodes.notFound,
        `queue ${id} has no dead job ${jobText(job)}; 'tidelog queue jobs --state dead' lists them`,
      )
    const rest =
      skipped === 0
        ? ''
        : `; skipped ${counted(skipped, 'letter')} whose record is deleted without a copy, unfinished, retried already, was delivered again by a reset, or died in an earlier topic of that name or at the source of a link`
    await show(flags.output, {
      data: { id, retried, skipped },
      names: () => [id],
      table: () => `retried ${counted(retried, 'record')}${rest}\n`,
    })
  })
}
