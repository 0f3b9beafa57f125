/** The requests of `tidelog apply` about topics. Each call is about one topic, and simultaneous calls share a request. */

import { setImmediate as nextIteration } from 'node:timers/promises'
import { exitCodes } from '../../base/errors.ts'
import { keepsFactor, replicateTopicApi } from '../../broker/internal/messages.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { allNodes } from '../client/all-nodes.ts'
import { type BrokerConnection, withBroker } from '../client/broker-connection.ts'
import { type ClusterConnection, errorIn, type TopicFacts } from '../client/connection.ts'
import { CliError, kafkaErrorName } from '../terminal/failure.ts'
import { configsOf, configsOfAll, type ShownConfig } from '../topic/config.ts'
import { replicateTopic } from '../topic/replicas.ts'

const changeMsMax = 20_000
/** Topics per connection. Each ReplicateTopic names one and waits for the controller, so several run in parallel. */
const namesPerConnection = 64

export type ChangeApi = 'CreateTopics' | 'CreatePartitions' | 'IncrementalAlterConfigs'

const ofCluster = new WeakMap<ClusterConnection, TopicRequests>()

export class TopicRequests {
  readonly #cluster: ClusterConnection
  /** The items of each kind of request that wait for the next iteration of the event loop. */
  readonly #batches = new Map<string, { readonly items: unknown[]; readonly response: Promise<unknown> }>()
  #replicating: Promise<unknown> = Promise.resolve()

  private constructor(cluster: ClusterConnection) {
    this.#cluster = cluster
  }

  static of(cluster: ClusterConnection): TopicRequests {
    const requests = ofCluster.get(cluster) ?? new TopicRequests(cluster)
    ofCluster.set(cluster, requests)
    return requests
  }

  /** Undefined if the topic does not exist. */
  async facts(name: string): Promise<TopicFacts | undefined> {
    const { response } = this.#join('facts', name, names => this.#cluster.topics(names))
    return (await response).find(topic => topic.name === name)
  }

  /** The topic's replication factor. Undefined if the broker does not show it to this user. */
  async factor(name: string): Promise<number | undefined> {
    return (await this.#join('factors', name, names => this.#factors(names)).response).get(name)
  }

  async configs(name: string): Promise<ShownConfig[]> {
    // One refused topic fails the whole call, so each is then asked for by itself.
    const ask = (names: string[]) =>
      configsOfAll(this.#cluster, names).catch(error => (kafkaErrorName(error) ? null : Promise.reject(error)))
    return (await this.#join('configs', name, ask).response)?.get(name) ?? (await configsOf(this.#cluster, name))
  }

  /** Undefined if the broker does not show its nodes to this user. */
  async storageNodeCount(): Promise<number | undefined> {
    const all = await this.#join('nodes', null, () => allNodes(this.#cluster.addresses)).response
    return all?.nodes.filter(({ role }) => role !== 'broker').length
  }

  /** Rejects with the error of this item, or of the whole request. */
  async change(api: ChangeApi, item: object, validateOnly: boolean): Promise<void> {
    const send = (items: object[]) => errorsOf(this.#cluster, api, items as never[], validateOnly)
    const { index, response } = this.#join(`${api} ${validateOnly}`, item, send)
    const error = (await response)[index]
    if (error === undefined) return
    // With the broker's default partition count, a batch can exceed the limit of partitions in one request.
    if (index === 0 || kafkaErrorName(error) !== 'POLICY_VIOLATION') throw error
    const [again] = await send([item])
    if (again !== undefined) throw again
  }

  /** Changes a topic's replication factor. Calls run one at a time, because each opens a connection. */
  replicate(topic: TopicFacts, count: number): Promise<unknown> {
    this.#replicating = this.#replicating.then(() => replicateTopic(this.#cluster, topic, { count, unassigns: false }))
    return this.#replicating
  }

  #join<T, R>(kind: string, item: T, send: (items: T[]) => Promise<R>) {
    const items: T[] = []
    const batch = this.#batches.get(kind) ?? {
      items,
      response: nextIteration().then(() => {
        this.#batches.delete(kind)
        return send(items)
      }),
    }
    this.#batches.set(kind, batch)
    return { index: batch.items.push(item) - 1, response: batch.response as Promise<R> }
  }

  /** Reads replication factors with ReplicateTopic, because Metadata lists fewer replicas while a node is down. */
  async #factors(names: readonly string[]): Promise<Map<string, number>> {
    const factors = new Map<string, number>()
    for (const address of this.#cluster.addresses) {
      const left = names.values()
      const ask = async (broker: BrokerConnection) => {
        for (const name of left) {
          const body = { name, replicationFactor: keepsFactor, unassigns: false }
          const told = await broker.ask(replicateTopicApi, 0, body)
          if (told.errorCode === kafkaErrors.CLUSTER_AUTHORIZATION_FAILED) break
          if (told.errorCode !== kafkaErrors.NONE) return false
          if (told.factorBefore > 0) factors.set(name, told.factorBefore)
        }
        return true
      }
      const length = Math.ceil(names.length / namesPerConnection)
      const runs = Array.from({ length }, () => withBroker(address, ask, changeMsMax).catch(() => false))
      if (!(await Promise.all(runs)).includes(false)) return factors
    }
    throw new CliError(
      exitCodes.unhealthy,
      'no broker tells the replication factors: it has no controller, or is not tidelog',
    )
  }
}

/** The error of each item, if it has one. A broker may list the results in another order. */
async function errorsOf(cluster: ClusterConnection, api: ChangeApi, items: never[], validateOnly: boolean) {
  const body = { topics: items, resources: items, timeoutMs: changeMsMax, validateOnly }
  const results =
    api === 'CreateTopics'
      ? (await cluster.send(apis.createTopics, body)).topics
      : api === 'CreatePartitions'
        ? (await cluster.send(apis.createPartitions, body)).results
        : (await cluster.send(apis.incrementalAlterConfigs, body)).responses
  const nameOf = (one: { name: string } | { resourceName: string }) => ('name' in one ? one.name : one.resourceName)
  const errors = new Map(results.map(result => [nameOf(result), errorIn(result)]))
  return items.map(item => errors.get(nameOf(item)))
}
