/** Plans the topics of `tidelog apply`. The broker validates each request before any is sent for real. */
import { exitCodes } from '../../base/errors.ts'
import type { ClusterConnection, TopicFacts } from '../client/connection.ts'
import { changeOf } from '../client/resource-configs.ts'
import { CliError, kafkaErrorName } from '../terminal/failure.ts'
import type { ShownConfig } from '../topic/config.ts'
import type { Setting, WantedTopic } from './file.ts'
import { type Change, classified, Plan } from './plan.ts'
import { type Risk, riskOfConfig } from './risks.ts'
import { type ChangeApi, TopicRequests } from './topic-requests.ts'

/** The size limits of a batch. Its topics share their requests, which must finish within the timeout. */
const batchMax = { topics: 250, partitions: 2000 }

export async function planTopics(
  plan: Plan,
  cluster: ClusterConnection,
  wanted: readonly WantedTopic[],
): Promise<void> {
  for (const [batch, topics] of batchesOf(wanted).entries()) {
    for (const result of await Promise.allSettled(topics.map(topic => planTopic(cluster, topic)))) {
      if (result.status === 'rejected') throw result.reason
      plan.steps.push(...result.value.steps.map(step => ({ ...step, batch })))
      plan.problems.push(...result.value.problems)
      plan.refused.push(...result.value.refused)
    }
  }
}

function batchesOf(wanted: readonly WantedTopic[]): WantedTopic[][] {
  const batches: WantedTopic[][] = []
  let partitions = 0
  for (const topic of wanted) {
    const last = batches.at(-1)
    const own = topic.partitions?.value ?? 1
    partitions += own
    if (last !== undefined && last.length < batchMax.topics && partitions <= batchMax.partitions) last.push(topic)
    else {
      batches.push([topic])
      partitions = own
    }
  }
  return batches
}

async function planTopic(cluster: ClusterConnection, topic: WantedTopic): Promise<Plan> {
  const plan = new Plan()
  const requests = TopicRequests.of(cluster)
  const facts = await requests.facts(topic.name)
  const factor = facts && (await requests.factor(topic.name))
  const planner = new TopicPlanner(plan, cluster, topic)
  await plan.check(topic.line, `topic ${topic.name}`, () =>
    facts === undefined ? planner.create() : planner.update(facts, factor),
  )
  return plan
}

class TopicPlanner {
  readonly #plan: Plan
  readonly #cluster: ClusterConnection
  readonly #wanted: WantedTopic

  constructor(plan: Plan, cluster: ClusterConnection, wanted: WantedTopic) {
    this.#plan = plan
    this.#cluster = cluster
    this.#wanted = wanted
  }

  async create(): Promise<void> {
    const { line, name, partitions, replicationFactor, configs } = this.#wanted
    const size = { numPartitions: partitions?.value ?? -1, replicationFactor: replicationFactor?.value ?? -1 }
    const detail = [partitions, replicationFactor, ...configs]
      .flatMap(one => (one ? `${one.name}=${one.value}` : []))
      .join(', ')
    const change: Change = { line, action: 'create', kind: 'topic', name, detail, needs: null }
    await this.#add([change], 'CreateTopics', { name, ...size, assignments: [], configs })
  }

  /** `factor` is undefined if the broker does not tell it to this user. */
  async update(topic: TopicFacts, factor: number | undefined): Promise<void> {
    const known = new Map(
      (await TopicRequests.of(this.#cluster).configs(topic.name)).map(config => [config.name, config]),
    )
    const { configs, replicationFactor } = this.#wanted
    const after = (name: string) => (configs.find(one => one.name === name) ?? known.get(name))?.value
    const isDiskless = after('tidelog.flush') === 'store'
    const from = factor ?? Math.max(...topic.partitions.map(({ replicas }) => replicas.length))
    const to = isDiskless ? from : (replicationFactor?.value ?? from)
    const minInsync = configs.find(({ name }) => name === minInsyncConfig)
    const isMinInsyncSet = minInsync !== undefined || known.get(minInsyncConfig)?.source !== 'default'
    const isChanged = to < from || after(minInsyncConfig) !== known.get(minInsyncConfig)?.value
    if (!isDiskless && isMinInsyncSet && isChanged && Number(after(minInsyncConfig)) > to)
      this.#refuse(
        minInsync ?? this.#wanted,
        `${minInsyncConfig} would exceed the replication factor of ${to}, which stops producers`,
      )
    // In this order, min.insync.replicas never exceeds the replicas in between.
    if (replicationFactor && to > from) await this.#replicate(topic, replicationFactor, from)
    await this.#configure(known)
    if (replicationFactor && to < from) await this.#replicate(topic, replicationFactor, from)
    await this.#grow(topic)
  }

  async #configure(known: ReadonlyMap<string, ShownConfig>): Promise<void> {
    // An inherited value is set too, because it would follow the broker's default otherwise.
    const differing = this.#wanted.configs.filter(
      ({ name, value }) => known.get(name)?.source !== 'topic' || known.get(name)?.value !== value,
    )
    if (differing.length === 0) return
    const changes = differing.map(config => {
      const { value, source } = known.get(config.name) ?? {}
      const risk = riskOfConfig(config.name, value ?? '', config.value)
      return this.#changeOf(config, `${value || '""'}${source === 'topic' ? '' : ' (default)'}`, risk)
    })
    const resource = changeOf(
      { kind: 'topic', name: this.#wanted.name },
      { addConfig: differing.map(({ name, value }) => [name, value]) },
    )
    await this.#add(changes, 'IncrementalAlterConfigs', resource)
  }

  async #grow({ name, partitions: { length } }: TopicFacts): Promise<void> {
    const { partitions } = this.#wanted
    if (partitions === null || partitions.value === length) return
    if (partitions.value < length) return this.#refuse(partitions, `it has ${length} partitions, and cannot have fewer`)
    const growth = { name, count: partitions.value, assignments: null }
    await this.#add([this.#changeOf(partitions, length, 'more-partitions')], 'CreatePartitions', growth)
  }

  async #replicate(topic: TopicFacts, factor: Setting<number>, from: number): Promise<void> {
    const { value: count } = factor
    const nodes = await TopicRequests.of(this.#cluster).storageNodeCount()
    if (nodes === undefined)
      return this.#refuse(factor, `it has ${from} replicas now, and this user may not change that`, exitCodes.denied)
    if (count > nodes)
      return this.#refuse(factor, `${count} replicas need as many running nodes, not ${nodes}`, exitCodes.unhealthy)
    const changes = [this.#changeOf(factor, from, count < from ? 'less-durability' : null)]
    this.#plan.steps.push({ changes, run: cluster => TopicRequests.of(cluster).replicate(topic, count) })
  }

  async #add(changes: Change[], api: ChangeApi, item: object): Promise<void> {
    const request = (cluster: ClusterConnection, validateOnly: boolean) =>
      TopicRequests.of(cluster).change(api, item, validateOnly)
    try {
      await request(this.#cluster, true)
    } catch (error) {
      // `--wait` retries this refusal, because more nodes may be about to join.
      if (kafkaErrorName(error) === 'INVALID_REPLICATION_FACTOR')
        return this.#refuse(
          this.#wanted.replicationFactor ?? this.#wanted,
          classified(error).message,
          exitCodes.unhealthy,
        )
      const { line, name } = this.#wanted
      const { length } = this.#plan.problems
      await this.#plan.check(line, `topic ${name}`, () => this.#unlessDone(this.#cluster, error))
      if (this.#plan.problems.length > length) this.#plan.refused.push(...changes)
      return
    }
    this.#plan.steps.push({
      changes,
      run: cluster => request(cluster, false).catch(error => this.#unlessDone(cluster, error)),
    })
  }

  /**
   * Ignores the error if the topic now matches the file, because another run may have made the same change. Throws
   * otherwise, as when a producer has created the topic with other settings.
   */
  async #unlessDone(cluster: ClusterConnection, error: unknown): Promise<void> {
    if (!/^(?:TOPIC_ALREADY_EXISTS|INVALID_PARTITIONS)$/.test(kafkaErrorName(error) ?? '')) throw error
    const { name, partitions } = this.#wanted
    const topic = await cluster.createdTopic(name)
    if ((partitions?.value ?? topic.partitions.length) === topic.partitions.length) {
      const again = await planTopic(cluster, this.#wanted)
      if (again.steps.length + again.problems.length === 0) return
    }
    throw new CliError(exitCodes.unhealthy, `another client has just created or changed topic ${name}`)
  }

  #changeOf({ line, name, value }: Setting<string | number>, from: string | number, needs: Risk | null): Change {
    return {
      line,
      action: 'update',
      kind: 'topic',
      name: this.#wanted.name,
      detail: `${name} ${from} -> ${value || '""'}`,
      needs,
    }
  }

  #refuse({ line }: { readonly line: number }, why: string, exitCode: number = exitCodes.runtime): void {
    this.#plan.problems.push({ line, message: `topic ${this.#wanted.name}: ${why}`, exitCode })
  }
}

const minInsyncConfig = 'min.insync.replicas'
