/** `cluster resume-retention`: ends the pause that follows a restore. */
import { pausedUntilConfig } from '../../cluster/broker-configs.ts'
import { apis } from '../../wire/api-keys.ts'
import { withCluster } from '../client/connection.ts'
import { attempt } from '../terminal/failure.ts'
import type { BrokerFlags } from '../terminal/options.ts'
import { note } from '../terminal/output.ts'

const brokerResource = 4
const deleteOperation = 1

export async function resumeRetention({ brokers }: BrokerFlags): Promise<void> {
  const configs = [{ name: pausedUntilConfig, configOperation: deleteOperation, value: null }]
  const resources = [{ resourceType: brokerResource, resourceName: '', configs }]
  await withCluster(brokers, cluster =>
    attempt('resume retention', () =>
      cluster.callWithRetries(apis.incrementalAlterConfigs, { resources, validateOnly: false }),
    ),
  )
  note('retention is not paused; its next check deletes what has expired')
}
