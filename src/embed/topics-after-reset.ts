/**
 * Lets tests and running producers create topics after a reset. A topic that the reset has kept can be created once more.
 * One that it has removed returns with its former id, because franz-go never accepts another id for a name.
 */
import { BoundedMap } from '../base/bounded-map.ts'
import { TidelogError } from '../base/errors.ts'
import type { TopicId } from '../base/ids.ts'
import { bodyOf, type Call, type Verdict, wrap } from '../broker/request/intercept.ts'
import type { Topic } from '../engine/api/storage.ts'
import type { Server } from '../server/server.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import type { NewTopic } from '../services/gateway/topics.ts'
import { apis } from '../wire/api-keys.ts'
import { kafkaErrors } from '../wire/kafka-errors.ts'
import type { CreateTopicsRequest, CreateTopicsResponse } from '../wire/messages/create-topics.ts'
import { orThrow } from './failure.ts'
import { describeTopics, type KeptTopic, redefineTopic } from './kept-topics.ts'

type Created = CreateTopicsResponse['topics'][number]

/** An evicted topic gets a new id, or keeps configs that it is created without. */
const topicsMax = 10_000

export class TopicsAfterReset {
  readonly #server: Server
  readonly #gateway: () => Gateway
  /** The topics that exist only because a reset has kept them. */
  #kept = new Set<TopicId>()
  /** By name, the topics that resets have removed, and that have not been created since. */
  readonly #removed = new BoundedMap<string, Pick<KeptTopic, 'id' | 'partitions'>>(topicsMax)
  /** By name, the configs of a topic's latest creation. They outlive the topic, which a snapshot may bring back. */
  readonly #givenConfigs = new BoundedMap<string, NewTopic['configs']>(topicsMax)

  constructor(server: Server, gateway: () => Gateway) {
    this.#server = server
    this.#gateway = gateway
  }

  /** Call when the data is replaced, with the topics from before. Returns the topics that the new data has. */
  noteRemoved(before: ReadonlyMap<string, KeptTopic>): ReadonlyMap<string, KeptTopic> {
    const restored = describeTopics(this.#server.engine)
    for (const [name, { id, partitions }] of before) this.#removed.set(name, { id, partitions })
    for (const name of restored.keys()) this.#removed.delete(name)
    return restored
  }

  /** Call when the topics of running clients exist again. */
  noteKept(restored: ReadonlyMap<string, KeptTopic>): void {
    const kept = this.#server.engine.topics().filter(({ name, internal }) => !internal && !restored.has(name))
    for (const { name } of kept) this.#removed.delete(name)
    this.#kept = new Set(kept.map(({ id }) => id))
  }

  /** An id is given back once, so that a topic which the test deletes and creates itself gets a new one, as in Kafka. */
  takeFormerId(name: string): TopicId | undefined {
    const id = this.#removed.get(name)?.id
    this.#removed.delete(name)
    return id === undefined || this.#server.engine.node.metadata.topics.has(id) ? undefined : id
  }

  async create(name: string, wanted: NewTopic): Promise<void> {
    if (await this.#redefine(name, wanted)) return
    orThrow(await this.#gateway().createTopic(name, wanted))
    this.#givenConfigs.set(name, wanted.configs)
  }

  meet(call: Call): Verdict | null {
    const creating = bodyOf(call, apis.createTopics)
    if (creating !== null) return this.#meetCreation(creating)
    // librdkafka repeats this request for good, and never asks for the topic's creation again.
    const names = bodyOf(call, apis.addPartitionsToTxn)?.v3AndBelowTopics.map(({ name }) => name) ?? []
    if (names.every(name => this.#removed.get(name) === undefined)) return null
    return wrap(apis.addPartitionsToTxn, async handle => {
      await this.#gateway().withContext('createTopic', async ({ deps }) => {
        for (const name of deps.configs.settings.autoCreateTopics ? names : []) {
          const former = this.#removed.get(name)
          const created = former && (await this.#gateway().createTopic(name, { partitions: former.partitions }))
          if (created?.error === 'NONE') this.#kept.add(created.topic.id)
        }
        return { error: 'NONE' }
      })
      return handle()
    })
  }

  #meetCreation({ topics, validateOnly }: CreateTopicsRequest): Verdict | null {
    const kept = new Map<string | undefined, (row: Created) => Promise<Created>>()
    for (const { name, numPartitions, assignments, configs } of topics) {
      const partitions = assignments.length || numPartitions
      const given = Object.fromEntries(configs.flatMap(({ name, value }) => (value === null ? [] : [[name, value]])))
      const wanted = { configs: given, ...(partitions !== -1 && { partitions }) }
      const topic = this.#server.engine.topicByName(name)
      if (topic === undefined && !validateOnly) this.#givenConfigs.set(name, given)
      if (topic && this.#kept.has(topic.id))
        kept.set(name, row => this.#accept(topic, validateOnly ? null : wanted, row))
    }
    if (kept.size === 0) return null
    return wrap(apis.createTopics, async handle => {
      const response = await handle()
      if (!Array.isArray(response.topics)) return response
      return { ...response, topics: await Promise.all(response.topics.map(row => kept.get(row.name)?.(row) ?? row)) }
    })
  }

  /** Turns the refusal of a kept topic into a success. The handler has checked the client's ACLs before that refusal. */
  async #accept({ id, name, partitions }: Topic, wanted: NewTopic | null, row: Created): Promise<Created> {
    if (row.errorCode !== kafkaErrors.TOPIC_ALREADY_EXISTS) return row
    try {
      if (wanted !== null && !(await this.#redefine(name, wanted))) return row
    } catch (error) {
      if (!(error instanceof TidelogError)) throw error
      const isConfig = error.message.endsWith('(INVALID_CONFIG)')
      return { ...row, errorMessage: error.message, ...(isConfig && { errorCode: kafkaErrors.INVALID_CONFIG }) }
    }
    const size = { numPartitions: wanted?.partitions ?? partitions.length, replicationFactor: 1 }
    return { name, topicId: id, errorCode: kafkaErrors.NONE, errorMessage: null, ...size, configs: [] }
  }

  /** False if the topic is not a kept one, or has been created since the reset. */
  async #redefine(name: string, wanted: NewTopic): Promise<boolean> {
    const { engine } = this.#server
    const id = engine.topicByName(name)?.id
    if (id === undefined || !this.#kept.delete(id)) return false
    try {
      await redefineTopic(engine, this.#gateway(), name, wanted, this.#givenConfigs.get(name))
      this.#givenConfigs.set(name, wanted.configs)
      return true
    } catch (error) {
      this.#kept.add(id)
      throw error
    }
  }
}
