/** The clients of the simulated year. In each round they use new names, and leave behind what real ones leave. */
import type { Offset } from '../../src/base/ids.ts'
import { operations, patternTypes, permissions, resourceTypes } from '../../src/security/acl.ts'
import { deleteGroup } from '../../src/services/gateway/admin/group-changes.ts'
import type { Gateway } from '../../src/services/gateway/gateway.ts'
import { addAcls, deleteUser, removeAcls } from '../../src/services/gateway/security-admin.ts'
import { queuesOf } from '../../src/services/queues/service.ts'
import { type OperationKey, serveRegistry } from '../../src/services/registry/operations.ts'
import { changeTenantApi } from '../../src/services/tenants/messages.ts'
import { apis } from '../../src/wire/api-keys.ts'
import type { NodesCluster } from '../full/cluster.ts'
import { groupKeys, KafkaClient, orNull, transactionKeys } from '../full/kafka-client.ts'
import { RetryingClient } from './client.ts'

export const tenantBytes = 2 << 20
const never = String(2 ** 50)

export class Churn {
  readonly #cluster: NodesCluster
  readonly #client: RetryingClient
  #round = 0

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
    this.#client = new RetryingClient(cluster)
  }

  async begin(): Promise<void> {
    await this.#addUser('simulated')
    const limits = [
      { name: 'bytes', value: tenantBytes },
      { name: 'partitions', value: 1 },
    ]
    await this.#client.ask(changeTenantApi, 0, { name: 'acme', action: 'add', limits, adopts: false })
    await this.#client.createTopic('events', {})
    await this.#client.createTopic('slow', { 'remote.storage.enable': 'true', 'retention.ms': String(40 * 86_400_000) })
    await this.#client.createTopic('unrolled', { 'segment.ms': never })
    await this.#client.createTopic('acme.table', { 'cleanup.policy': 'compact' })
  }

  async round(): Promise<void> {
    const name = String(++this.#round).padStart(5, '0')
    await Promise.all([
      ...Array.from({ length: 3 }, () => this.#produceOnce()),
      this.#transact(`checkpoint-${name}`),
      this.#consumeClassic(`call-${name}`),
      this.#consume(`consumer-${name}`),
      this.#client.produce('acme.table', { key: String(this.#round % 4), value: Buffer.alloc(tenantBytes / 128) }),
      this.#useQueue(`ci-${name}`),
      this.#work('workers', 'jobs', name),
      this.#useIds('callers', 'calls', name),
      this.#useUser(`user-${name}`),
      this.#useSubject(`subject-${name}`),
    ])
    this.#cluster.count('rounds')
  }

  /** A job that runs several times a day, and so begins a segment each time. */
  async cron(): Promise<void> {
    await this.#client.produce('slow', { value: 'v' })
    await this.#client.call('commit', gateway => gateway.commit('cron', 'slow', 0, this.#round as Offset))
  }

  async #produceOnce(): Promise<void> {
    const request = { transactionalId: null, transactionTimeoutMs: 0 }
    const { producerId, producerEpoch } = await this.#client.ask(apis.initProducerId, 4, request)
    await this.#client.produce('unrolled', { value: 'v' }, { producerId, producerEpoch, baseSequence: 0 })
  }

  /** Commits, aborts or abandons a transaction. */
  async #transact(transactionalId: string): Promise<void> {
    const ask = this.#client.coordinator(transactionKeys, transactionalId)
    const init = { transactionalId, transactionTimeoutMs: 60_000 }
    const { producerId, producerEpoch } = await ask(apis.initProducerId, 4, init)
    const producer = { transactionalId, producerId, producerEpoch }
    await this.#client.produce('events', { value: 'v' }, { ...producer, baseSequence: 0, transactional: true })
    if (this.#round % 4 > 0) await ask(apis.endTxn, 5, { ...producer, committed: this.#round % 4 > 1 })
  }

  /** The member vanishes without leaving. */
  async #consumeClassic(groupId: string): Promise<void> {
    await this.#client.call('commit', gateway => gateway.commit(groupId, 'events', 0, 0 as Offset))
    const ask = this.#client.coordinator(groupKeys, groupId)
    const protocols = [{ name: 'range', metadata: Buffer.alloc(10) }]
    const timeouts = { sessionTimeoutMs: 30_000, rebalanceTimeoutMs: 1000 }
    const join = { groupId, memberId: '', protocolType: 'consumer', protocols, ...timeouts }
    const { memberId, generationId } = await ask(apis.joinGroup, 3, join)
    await ask(apis.syncGroup, 2, { groupId, memberId, generationId, assignments: [] }, 'UNKNOWN_MEMBER_ID')
  }

  /** A new member joins a new group, and two groups that last. */
  async #consume(memberId: string): Promise<void> {
    const member = { memberId, memberEpoch: 0, subscribedTopicNames: ['events'] }
    for (const groupId of [memberId, 'service']) {
      const join = { ...member, groupId, rebalanceTimeoutMs: 1000, topicPartitions: [] }
      await this.#client.coordinator(groupKeys, groupId)(apis.consumerGroupHeartbeat, 1, join)
    }
    await this.#client.coordinator(groupKeys, 'sharers')(apis.shareGroupHeartbeat, 1, { ...member, groupId: 'sharers' })
  }

  /** A test run with a topic of its own. Every other one deletes only the topic. */
  async #useQueue(name: string): Promise<void> {
    await this.#work(name, name, name)
    const found = await this.#client.call('find', gateway => queuesOf(gateway).job(name, { topic: name, id: name }))
    await this.#client.call('schedule', ({ schedules }) =>
      schedules.set(name, name, { everyMs: 60_000, skipWhileUnfinishedIn: name }, { value: null }),
    )
    await this.#client.call('commit', gateway => gateway.commit('cron', name, 0, 0 as Offset))
    if (this.#round % 2 === 0) {
      // A take whose response was lost has locked the job. Until that lock expires, the queue is rightly not deleted.
      if (found.error === 'NONE' && found.job?.state === 'locked')
        await this.#cluster.sleep((found.job.untilMs ?? 0) - this.#cluster.scheduler.wallMs)
      const remove = (gateway: Gateway) => gateway.withContext('delete', context => deleteGroup(context, name))
      await this.#client.call('delete a queue', remove, 'GROUP_ID_NOT_FOUND')
      await this.#client.call('remove a schedule', ({ schedules }) => schedules.remove(name, name))
    }
    await this.#client.call('delete a topic', gateway => gateway.deleteTopic(name), 'UNKNOWN_TOPIC_OR_PARTITION')
  }

  /** Adds a job with an id. It dies at times, and is then retried. */
  async #work(groupId: string, topic: string, id: string): Promise<void> {
    const rate = { rateMax: 1000, ratePerMs: 60_000 }
    const settings = { partitions: 1, attempts: 3, deadLetters: 'dlq.all', ...rate, order: 'key' }
    await this.#client.call('open a queue', gateway => queuesOf(gateway).setup(groupId, { topic, ...settings }))
    await this.#client.call('add', gateway =>
      gateway.addRecords(topic, [{ id, key: Buffer.from(id), value: Buffer.from(id) }]),
    )
    const taken = await this.#client.call('take', gateway =>
      queuesOf(gateway).take({ groupId, topic, recordsMax: 10, waitMs: 500 }),
    )
    const type = this.#round % 3 === 0 ? 'reject' : 'accept'
    const all = taken.error === 'NONE' ? taken.records.map(({ receipt }) => ({ receipt, type }) as const) : []
    this.#cluster.count('jobs', all.length)
    await this.#client.call(
      'acknowledge',
      gateway => queuesOf(gateway).acknowledge(groupId, topic, all),
      'INVALID_RECORD_STATE',
    )
    if (type === 'reject') await this.#client.call('retry', gateway => queuesOf(gateway).retry(groupId))
  }

  /** Replaces a job that has a priority, and waits for its result. */
  async #useIds(groupId: string, topic: string, id: string): Promise<void> {
    const client = this.#client
    const settings = { topic, partitions: 1, keepResultsMs: 2 * 86_400_000 }
    await client.call('open a queue', gateway => queuesOf(gateway).setup(groupId, settings))
    for (const ifUnfinished of ['skip', 'replace'] as const) {
      const job = { id, ifUnfinished, value: null, priority: this.#round % 10, attempts: 2 }
      await client.call(ifUnfinished, gateway => gateway.addRecords(topic, [job], undefined, groupId))
    }
    const waiting = client.call('wait', async gateway => {
      const found = await queuesOf(gateway).job(groupId, { topic, id, waitMs: 2000 })
      if (found.error === 'NONE' && found.job?.result === id) this.#cluster.count('results')
      return { error: found.error }
    })
    const taken = await client.call('take', gateway =>
      queuesOf(gateway).take({ groupId, topic, recordsMax: 10, waitMs: 500 }),
    )
    for (const how of [
      { type: 'renew', progress: id },
      { type: 'accept', result: id },
    ] as const) {
      const all = taken.error === 'NONE' ? taken.records.map(({ receipt }) => ({ receipt, ...how })) : []
      await client.call(how.type, gateway => queuesOf(gateway).acknowledge(groupId, topic, all), 'INVALID_RECORD_STATE')
    }
    await waiting
    const job = { topic, id: `late ${id}` }
    const late = { id: job.id, value: null, delayMs: 60_000, priority: 1, backoffMs: 1000 }
    await client.call('add', gateway => gateway.addRecords(topic, [late]))
    await client.call('promote', gateway => queuesOf(gateway).promote(groupId, job))
    await client.call('cancel', gateway => queuesOf(gateway).cancel(groupId, job))
  }

  async #useUser(name: string): Promise<void> {
    const user = `User:${name}`
    const resource = { resourceType: resourceTypes.TOPIC, patternType: patternTypes.PREFIXED, resourceName: name }
    const acl = { ...resource, principal: user, host: '*', operation: operations.READ, permission: permissions.ALLOW }
    const setQuota = (remove: boolean) => {
      const ops = [{ key: 'producer_byte_rate', value: 1000, remove }]
      const entries = [{ entity: [{ entityType: 'user', entityName: name }], ops }]
      return this.#client.ask(apis.alterClientQuotas, 1, { entries, validateOnly: false })
    }
    await Promise.all([
      this.#addUser(name),
      setQuota(false),
      this.#client.call('grant', gateway => addAcls(gateway, [acl])),
    ])
    const client = new KafkaClient(this.#cluster)
    await orNull(client.visit(client.anyNode(), 'use', async on => on.gateway(user).charge('producer_byte_rate', 1)))
    await Promise.all([
      this.#client.call('delete a user', gateway => deleteUser(gateway, name), 'RESOURCE_NOT_FOUND'),
      setQuota(true),
      this.#client.call('revoke', gateway => removeAcls(gateway, [acl])),
    ])
  }

  async #useSubject(subject: string): Promise<void> {
    const ask = (key: OperationKey, query = {}) =>
      this.#client.call(key, async gateway => {
        const response = await serveRegistry(gateway, key, { subject, ...query }, { schema: 'order' })
        return { error: 'result' in response || [40401, 40404].includes(response.code) ? 'NONE' : response.message }
      })
    await ask('POST /subjects/:subject/versions')
    await ask('DELETE /subjects/:subject')
    await ask('DELETE /subjects/:subject', { permanent: true })
  }

  #addUser(name: string) {
    const credential = { mechanism: 1, iterations: 4096, salt: Buffer.alloc(16), saltedPassword: Buffer.alloc(32) }
    return this.#client.ask(apis.alterUserScramCredentials, 0, { deletions: [], upsertions: [{ name, ...credential }] })
  }
}
