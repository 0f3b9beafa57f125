/** `queue retry`: redelivers a queue's dead letters. */

import { exitCodes } from '../../base/errors.ts'
import { retryDeadLettersApi } from '../../broker/internal/queue-tools.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { withCluster } from '../client/connection.ts'
import { requireSuccess, sendDirectRequest } from '../client/direct-request.ts'
import { requireQueue } from '../group/describe.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, show } from '../terminal/output.ts'

/** Retrying millions of dead letters takes minutes. */
const waitMs = 3_600_000

export async function retryQueue(id: string, flags: BrokerFlags & OutputFlags): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const { coordinator } = await requireQueue(cluster, id)
    const doing = `retry the dead letters of queue ${id}`
    // Send the request to one node only, without a fallback. A second request would also retry the records that have
    // failed again meanwhile.
    const response = await sendDirectRequest([coordinator], {
      doing,
      api: retryDeadLettersApi,
      body: { groupId: id },
      waitMs,
    })
    if (response.errorCode === kafkaErrors.INVALID_CONFIG) {
      const remedy = `'tidelog queue reset' delivers records again from an offset`
      throw new CliError(
        exitCodes.runtime,
        `queue ${id} has no dead-letter topic, so it keeps no dead records; ${remedy}`,
      )
    }
    requireSuccess(doing, [response])
    const { retried, skipped } = response
    const rest =
      skipped === 0
        ? ''
        : `; skipped ${counted(skipped, 'letter')} whose record is deleted, unfinished or was delivered again by a reset`
    await show(flags.output, {
      data: { id, retried, skipped },
      names: () => [id],
      table: () => `retried ${counted(retried, 'record')}${rest}\n`,
    })
  })
}
