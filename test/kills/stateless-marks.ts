/**
 * A user, an ACL and a group's offset that are acknowledged just before a fault. No client writes them again, so nothing hides their loss.
 * All of the `number`th mark have the name `mark-NUMBER`.
 */
import assert from 'node:assert/strict'
import { pbkdf2Sync } from 'node:crypto'
import { Kafka, logLevel } from 'kafkajs'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import type { Machines } from '../support/machines.ts'
import { eventually } from '../support/waiting.ts'

const waitMs = 60_000
const topic = 'tides'
const scramSha256 = 1
const iterations = 4096
const topicResource = 2
const describeOperation = 8
const allow = 3
const any = 1

const passwordOf = (name: string) => `password of ${name}`

export class Marks {
  readonly #cluster: Machines
  readonly #names: string[] = []

  constructor(cluster: Machines) {
    this.#cluster = cluster
  }

  async add(): Promise<void> {
    const name = `mark-${this.#names.length}`
    const salt = Buffer.from(name)
    const saltedPassword = pbkdf2Sync(passwordOf(name), salt, iterations, 32, 'sha256')
    const upsertions = [{ name, mechanism: scramSha256, iterations, salt, saltedPassword }]
    const acl = { principal: `User:${name}`, host: '*', operation: describeOperation, permissionType: allow }
    const creations = [{ resourceType: topicResource, resourceName: topic, ...acl }]
    const partitions = [{ partitionIndex: 0, committedOffset: this.#names.length, committedMetadata: null }]
    const commit = { groupId: name, generationIdOrMemberEpoch: -1, memberId: '', topics: [{ name: topic, partitions }] }
    await Promise.all([
      this.#ask(null, async client => {
        return (await client.call(apis.alterUserScramCredentials, 0, { deletions: [], upsertions })).results[0]
      }),
      this.#ask(null, async client => (await client.call(apis.createAcls, 3, { creations })).results[0]),
      this.#ask(name, async client => (await client.call(apis.offsetCommit, 8, commit)).topics[0]?.partitions[0]),
    ])
    this.#names.push(name)
  }

  async check(): Promise<void> {
    const users = await this.#ask(null, client => client.call(apis.describeUserScramCredentials, 0, { users: null }))
    const unnamed = { resourceNameFilter: null, principalFilter: null, hostFilter: null }
    const filter = { ...unnamed, resourceTypeFilter: any, operation: any, permissionType: any }
    const { resources } = await this.#ask(null, client => client.call(apis.describeAcls, 3, filter))
    const principals = resources.flatMap(({ acls }) => acls.map(({ principal }) => principal))
    for (const [number, name] of this.#names.entries()) {
      assert.ok(
        users.results.some(({ user }) => user === name),
        `user ${name} is lost`,
      )
      assert.ok(principals.includes(`User:${name}`), `the ACL of ${name} is lost`)
      const asked = { groupId: name, topics: [{ name: topic, partitionIndexes: [0] }] }
      const { topics } = await this.#ask(name, client => client.call(apis.offsetFetch, 7, asked))
      assert.equal(topics[0]?.partitions[0]?.committedOffset, number, `the offset of group ${name}`)
    }
  }

  /** Each user authenticates, and sees exactly the topic of its ACL. */
  async use(saslPort: number): Promise<void> {
    for (const username of this.#names) {
      const sasl = { mechanism: 'scram-sha-256', username, password: passwordOf(username) } as const
      const admin = new Kafka({ brokers: [`127.0.0.1:${saslPort}`], sasl, logLevel: logLevel.NOTHING }).admin()
      await admin.connect()
      assert.deepEqual(await admin.listTopics().finally(() => admin.disconnect()), [topic], username)
    }
  }

  /** Asks node 1, or the coordinator of a group, until the response has no error. */
  async #ask<Response extends { readonly errorCode: number }>(
    group: string | null,
    call: (client: KafkaClient) => Promise<Response | undefined>,
  ): Promise<Response> {
    let why = ''
    const attempt = async () => {
      try {
        const port = group === null ? this.#cluster.node(1).port : await this.#coordinatorPort(group)
        await using client = await KafkaClient.connect(port)
        const response = await call(client)
        why = kafkaErrorName(response?.errorCode ?? -1)
        return why === 'NONE' && response
      } catch (error) {
        why = String(error)
        return false
      }
    }
    return await eventually(waitMs, 'a response about a mark', attempt, 100).catch(error => {
      throw new Error(`${(error as Error).message}: ${why}`)
    })
  }

  async #coordinatorPort(group: string): Promise<number> {
    await using client = await KafkaClient.connect(this.#cluster.node(1).port)
    const { coordinators } = await client.call(apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: [group] })
    return this.#cluster.node(coordinators[0]?.nodeId ?? -1).port
  }
}
