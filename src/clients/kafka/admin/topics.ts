/** Creates, deletes and lists topics. */
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { checkOptions, flag, wholeNumber } from '../../shared/arguments.ts'
import type { CallOptions, CreateTopicOptions, DeleteTopicOptions } from '../api/admin-types.ts'
import { brokerError, noLeader } from '../connections/broker-errors.ts'
import type { Cluster } from '../connections/cluster.ts'
import { requests } from '../connections/requests.ts'
import { topicName } from '../core/arguments.ts'
import { type AdminCall, type AdminDeps, callOptionNames, runCall } from './call.ts'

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
  const body = { topics: [topic], timeoutMs: brokerTimeoutMs(cluster) }
  const ifNotExists = flag('ifNotExists', options.ifNotExists)
  await runCall(deps, options, async call => {
    // Kafka refuses a user who may not create the topic, also if it exists.
    if (!ifNotExists || !(await isListed(cluster, call, name)))
      await changeTopic(cluster, call, {
        action: 'create',
        name,
        doneCode: kafkaErrors.TOPIC_ALREADY_EXISTS,
        mayBeDone: ifNotExists,
        send: async onSent => (await cluster.request(requests.createTopics, () => onSent(body), call.pool)).topics[0],
      })
    await call.retrying(async () => {
      const metadata = (await cluster.describe([name])).get(name)
      if (metadata instanceof Error) throw metadata
      if (metadata?.leaders.includes(null)) throw noLeader(name, metadata.leaders.indexOf(null))
    })
  })
}

export async function deleteTopic(deps: AdminDeps, name: string, options: DeleteTopicOptions): Promise<void> {
  checkOptions(options, ['ifExists', ...callOptionNames], 'deleteTopic()')
  const { cluster } = deps
  const body = { topicNames: [topicName(name)], timeoutMs: brokerTimeoutMs(cluster) }
  const ifExists = flag('ifExists', options.ifExists)
  await runCall(deps, options, async call => {
    await changeTopic(cluster, call, {
      action: 'delete',
      name,
      doneCode: kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION,
      mayBeDone: ifExists,
      send: async onSent => (await cluster.request(requests.deleteTopics, () => onSent(body), call.pool)).responses[0],
    })
    // The next call must not find the topic. But another client may create it again, so this wait is short.
    await call.settling(
      () => isListed(cluster, call, name),
      isStillListed => !isStillListed,
    )
  })
}

export async function listTopics(deps: AdminDeps, options: CallOptions): Promise<string[]> {
  checkOptions(options, callOptionNames, 'listTopics()')
  return (await runCall(deps, options, call => call.retrying(() => deps.cluster.topicNames()))).sort()
}

async function isListed(cluster: Cluster, call: AdminCall, name: string): Promise<boolean> {
  return !((await call.retrying(() => cluster.describe([name]))).get(name) instanceof Error)
}

const brokerTimeoutMs = ({ settings }: Cluster) => Math.ceil(settings.requestTimeoutMs * 0.9)

interface TopicChange {
  readonly action: string
  readonly name: string
  /** The broker's error if the change has been made before, and whether the caller accepts that. */
  readonly doneCode: number
  readonly mayBeDone: boolean
  /** Passes the request's body through `onSent` when it goes to the socket. */
  send(onSent: <Body>(body: Body) => Body): Promise<Parameters<typeof brokerError>[1]>
}

async function changeTopic(cluster: Cluster, call: AdminCall, change: TopicChange): Promise<void> {
  const { action, name, doneCode, send } = change
  let { mayBeDone } = change
  const refusal = await call.retrying(async () => {
    await cluster.describe([])
    const wasUncertain = mayBeDone
    // If this attempt gets no clear response, the next one may find its effect.
    const result = await send(body => {
      mayBeDone = true
      return body
    })
    if (result?.errorCode === 0 || (result?.errorCode === doneCode && wasUncertain)) return null
    if (result?.errorCode === kafkaErrors.NOT_CONTROLLER) cluster.moveOn()
    if (result !== undefined && result.errorCode !== kafkaErrors.REQUEST_TIMED_OUT) mayBeDone = wasUncertain
    const error = brokerError(`${action} the topic ${name}`, result, { topic: name })
    // If thrown, a missing topic would be waited for.
    if (result?.errorCode === doneCode) return error
    throw error
  })
  if (refusal !== null) throw refusal
}
