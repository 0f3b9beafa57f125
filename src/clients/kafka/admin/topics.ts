/** Creates topics. */
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { checkOptions, flag, wholeNumber } from '../../shared/arguments.ts'
import type { CreateTopicOptions } from '../api/types.ts'
import { brokerError, noLeader } from '../connections/broker-errors.ts'
import type { ConnectionPool } from '../connections/cluster.ts'
import { requests } from '../connections/requests.ts'
import { topicName } from '../core/arguments.ts'
import { type AdminDeps, callOptionNames, runCall } from './call.ts'

export async function createTopic(deps: AdminDeps, name: string, options: CreateTopicOptions): Promise<void> {
  const names = ['partitions', 'replicationFactor', 'configs', 'ifNotExists', ...callOptionNames]
  checkOptions(options, names, 'createTopic()')
  const { partitions, replicationFactor, configs = {} } = options
  const { cluster } = deps
  const topic = {
    name: topicName(name),
    numPartitions: partitions === undefined ? -1 : wholeNumber('partitions', partitions, 1, 2 ** 31 - 1),
    replicationFactor:
      replicationFactor === undefined ? -1 : wholeNumber('replicationFactor', replicationFactor, 1, 32_767),
    assignments: [],
    configs: Object.entries(configs).map(([config, value]) => ({ name: config, value: String(value) })),
  }
  const body = { topics: [topic], timeoutMs: Math.ceil(cluster.settings.requestTimeoutMs * 0.9) }
  let mayExist = flag('ifNotExists', options.ifNotExists)
  const create = async (pool: ConnectionPool) => {
    await cluster.describe([])
    const wasUncertain = mayExist
    // If this attempt gets no clear response, the next one may find the topic that it created.
    const whenSent = () => {
      mayExist = true
      return body
    }
    const [result] = (await cluster.request(requests.createTopics, whenSent, pool)).topics
    if (result?.errorCode === 0 || (result?.errorCode === kafkaErrors.TOPIC_ALREADY_EXISTS && wasUncertain)) return
    if (result?.errorCode === kafkaErrors.NOT_CONTROLLER) cluster.moveOn()
    if (result !== undefined && result.errorCode !== kafkaErrors.REQUEST_TIMED_OUT) mayExist = wasUncertain
    throw brokerError(`create the topic ${name}`, result, { topic: name })
  }
  const awaitLeaders = async () => {
    const metadata = (await cluster.describe([name])).get(name)
    if (metadata instanceof Error) throw metadata
    if (metadata?.leaders.includes(null)) throw noLeader(name, metadata.leaders.indexOf(null))
  }
  await runCall(deps, options, async call => {
    await call.retrying(() => create(call.pool))
    await call.retrying(awaitLeaders)
  })
}
