/**
 * The broker configs that can be changed while the broker runs. They are the dynamic configs of Apache Kafka 4.4,
 * except those for listeners, TLS, SASL and plug-ins.
 */
import { invariant } from '../base/invariant.ts'
import { pausedUntilConfig } from '../cluster/broker-configs.ts'
import { brokerDefinition } from './config-definitions.ts'
import { type ConfigDefinition, longMax, topicConfigList } from './topic-config-list.ts'

export interface DynamicDefinition extends ConfigDefinition {
  /** Restricts the config to the cluster-wide scope or to single nodes. If absent, both are allowed. */
  readonly onlyFor?: 'cluster' | 'node'
}

/**
 * Maps each topic config to the dynamic broker config that provides its default. Variants in hours and minutes, such as
 * `log.retention.hours`, are read-only.
 */
export const dynamicTopicDefaults: ReadonlyMap<string, string> = new Map(
  topicConfigList.flatMap(({ name, synonyms: [finest] }) =>
    finest === undefined || name.startsWith('tidelog.') ? [] : [[name, finest.name] as const],
  ),
)

/** The startup configs that are also dynamic, each with the differences from its startup definition. */
const changeable: Readonly<Record<string, Partial<DynamicDefinition>>> = {
  ...Object.fromEntries([...dynamicTopicDefaults.values()].map(name => [name, {}])),
  // The controller writes these two into every topic's replication settings, so they must not differ between nodes.
  'min.insync.replicas': { onlyFor: 'cluster' },
  'unclean.leader.election.enable': { onlyFor: 'cluster' },
  // At least 2: a dynamic connection limit survives restarts, and Kafka's admin client needs two connections to raise
  // it again.
  'max.connections': { min: 2 },
  'max.connections.per.ip': { min: 2 },
  'max.connection.creation.rate': {},
  'log.cleaner.backoff.ms': {},
  'log.cleaner.dedupe.buffer.size': {},
  'producer.id.expiration.ms': {},
  'remote.fetch.max.wait.ms': {},
  'remote.log.manager.copy.max.bytes.per.second': {},
  'remote.log.manager.fetch.max.bytes.per.second': {},
  'errors.deadletterqueue.auto.create.topics.enable': {},
  'errors.deadletterqueue.topic.name.prefix': {},
  'group.consumer.assignor.offload.enable': {},
  'group.share.assignor.offload.enable': {},
  'group.streams.assignor.offload.enable': {},
  'group.consumer.assignment.interval.ms': {},
  'group.share.assignment.interval.ms': {},
  'group.streams.assignment.interval.ms': {},
  'num.recovery.threads.per.data.dir': {},
  'transaction.partition.verification.enable': {},
}

const rate = { type: 'long', default: longMax, min: 0 } as const

/** The replication throttle rates. As in Kafka, they exist only as dynamic configs. */
const throttles: readonly DynamicDefinition[] = [
  {
    ...rate,
    name: 'leader.replication.throttled.rate',
    doc: 'The maximum bytes per second that a node sends to copy sealed segments, for all replicas in leader.replication.throttled.replicas together.',
  },
  {
    ...rate,
    name: 'follower.replication.throttled.rate',
    doc: 'The maximum bytes per second that a node receives to copy sealed segments, for all replicas in follower.replication.throttled.replicas together.',
  },
  {
    ...rate,
    name: 'replica.alter.log.dirs.io.max.bytes.per.second',
    unused: 'there is one data directory',
    doc: 'The maximum bytes per second moved between log directories.',
  },
]

const retentionPause: DynamicDefinition = {
  name: pausedUntilConfig,
  type: 'long',
  default: '0',
  min: 0,
  onlyFor: 'cluster',
  doc: 'The time, in ms since 1970, until which no record, committed offset or transactional id is deleted by age. A restore sets it to a day later, and a nearly full disk deletes it.',
}

/**
 * Tuning configs that have no effect in tidelog. Tools and test suites set them, so they are validated, stored and
 * shown.
 */
const withoutEffect = [
  ...rowsOf(
    { type: 'int', min: 0 },
    `background.threads group.coordinator.cached.buffer.max.bytes
    log.cleaner.io.buffer.size log.cleaner.threads num.io.threads num.network.threads
    num.replica.fetchers remote.log.manager.copier.thread.pool.size remote.log.manager.expiration.thread.pool.size
    remote.log.manager.follower.thread.pool.size remote.log.reader.threads share.coordinator.cached.buffer.max.bytes`,
  ),
  ...rowsOf(
    { type: 'long', min: 1 },
    'remote.list.offsets.request.timeout.ms remote.log.index.file.cache.total.size.bytes',
  ),
  ...rowsOf({ type: 'double' }, 'log.cleaner.io.buffer.load.factor log.cleaner.io.max.bytes.per.second'),
  ...rowsOf({ type: 'boolean' }, 'follower.fetch.last.tiered.offset.enable'),
  ...rowsOf({ type: 'long', onlyFor: 'node' }, 'sasl.kerberos.min.time.before.relogin'),
  ...rowsOf(
    { type: 'short', onlyFor: 'node' },
    'sasl.login.refresh.buffer.seconds sasl.login.refresh.min.period.seconds',
  ),
  ...rowsOf(
    { type: 'double', onlyFor: 'node' },
    `sasl.kerberos.ticket.renew.jitter sasl.kerberos.ticket.renew.window.factor sasl.login.refresh.window.factor
    sasl.login.refresh.window.jitter`,
  ),
]

function rowsOf(common: Pick<DynamicDefinition, 'type' | 'min' | 'onlyFor'>, names: string): DynamicDefinition[] {
  return names.split(/\s+/).map(name => {
    const { doc, unused = 'the broker does not authenticate to other servers by SASL' } = definitionOf(name)
    return { ...common, name, default: null, doc, unused }
  })
}

function definitionOf(name: string): ConfigDefinition {
  const definition = brokerDefinition(name)
  invariant(definition !== undefined, `${name} is a broker config`)
  return definition
}

/** Sorted by name. */
export const dynamicConfigsByName: ReadonlyMap<string, DynamicDefinition> = new Map(
  [
    ...Object.entries(changeable).map(([name, own]) => ({ ...definitionOf(name), ...own })),
    ...throttles,
    retentionPause,
    ...withoutEffect,
  ]
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(row => [row.name, row]),
)
