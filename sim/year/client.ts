/** A client that retries each request until it succeeds, or gets the error that its caller calls `harmless`. */
import { ropeOf } from '../../src/base/rope.ts'
import type { Gateway } from '../../src/services/gateway/gateway.ts'
import { type Api, apis } from '../../src/wire/api-keys.ts'
import { type BatchOptions, buildBatch, type RecordDraft } from '../../src/wire/build-batch.ts'
import type { Body, Draft } from '../../src/wire/messages/schema.ts'
import type { NodesCluster } from '../full/cluster.ts'
import { KafkaClient, orNull } from '../full/kafka-client.ts'
import { errorIn } from '../full/response-errors.ts'

export const principal = 'User:simulated'
const attemptsMax = 40
const retryMs = 250

export class RetryingClient {
  readonly #cluster: NodesCluster

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
  }

  createTopic(name: string, configs: Record<string, string>) {
    return this.call(`create ${name}`, gateway => gateway.createTopic(name, { configs }), 'TOPIC_ALREADY_EXISTS')
  }

  produce(
    name: string,
    record: RecordDraft,
    producer: BatchOptions & { transactionalId?: string } = {},
    harmless?: string,
  ) {
    const records = ropeOf(buildBatch([record], { ...producer, baseTimestamp: this.#cluster.scheduler.wallMs }))
    const topicData = [{ name, partitionData: [{ index: 0, records }] }]
    const body = { transactionalId: producer.transactionalId ?? null, acks: -1, timeoutMs: 3000, topicData }
    return this.#insist(`produce to ${name}`, client => client.leader(name, 0, apis.produce, 12, body), harmless)
  }

  ask<A extends Api>(api: A, version: number, body: Draft<A['request']>): Promise<Body<A['response']>> {
    return this.#insist(api.name, client => client.call(client.anyNode(), api, version, body))
  }

  coordinator(keyType: number, key: string) {
    return <A extends Api>(api: A, version: number, body: Draft<A['request']>, harmless?: string) =>
      this.#insist(api.name, client => client.coordinator(keyType, key, api, version, body), harmless)
  }

  call<T>(what: string, call: (gateway: Gateway) => Promise<T>, harmless?: string): Promise<T> {
    const visit = (client: KafkaClient) => client.visit(client.anyNode(), what, on => call(on.gateway(principal)))
    return this.#insist(what, visit, harmless)
  }

  /** Retries until the request succeeds. A broker that refuses its clients would level off too, so that fails the run. */
  async #insist<T>(what: string, request: (client: KafkaClient) => Promise<T>, harmless?: string): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      const response = await orNull(request(new KafkaClient(this.#cluster)))
      const error = response === null ? 'no response' : errorIn(response)
      if (error === undefined || error === harmless) return response as T
      this.#cluster.count(`retries after ${error}`)
      if (attempt === attemptsMax) this.#cluster.broken('refused', `${what}: ${error} ${JSON.stringify(response)}`)
      await this.#cluster.sleep(retryMs)
    }
  }
}
