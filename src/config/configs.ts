/**
 * Checks a broker's or a topic's configs as a whole. Turns broker configs into `BrokerSettings`, and merges a topic's
 * overrides with the broker's defaults into the `TopicSettings` that the engine reads.
 */
import { TidelogError } from '../base/errors.ts'
import { invariant } from '../base/invariant.ts'
import type { SaslMechanism } from '../security/authentication.ts'
import type { AccessSettings, QuotaSettings } from './access-settings.ts'
import type { BrokerConfigName } from './broker-config-list.ts'
import type { CompactionSettings, ScrubSettings } from './compaction-settings.ts'
import { brokerDefinitions, topicDefinitions, unknownBrokerConfig, unknownTopicConfig } from './config-definitions.ts'
import { checkValue, listItems, toNumber } from './config-values.ts'
import { type ErasureSettings, erasureWaitMs } from './erasure-settings.ts'
import { queueHoldsIn } from './queue-defaults.ts'
import { notStoredText, tieringConflict } from './tiering-rules.ts'
import { type TieringSettings, tieringSettings } from './tiering-settings.ts'
import {
  type SingleSignOnSettings,
  singleSignOnSettings,
  type TokenSettings,
  tokenConfigErrors,
  tokenSettings,
} from './token-settings.ts'
import { type TopicConfigDefinition, type TopicConfigName, topicConfigList } from './topic-config-list.ts'
import { isLinked, linkIn } from './topic-link.ts'
import {
  type CompressionType,
  compressionTypes,
  type SchemaValidation,
  strategyPackage,
  type TopicSettings,
} from './topic-settings.ts'

/** The broker's own configs, parsed. */
export interface BrokerSettings {
  readonly autoCreateTopics: boolean
  readonly partitionsDefault: number
  readonly replicationFactorDefault: number
  readonly deleteTopics: boolean
  /** Null if no rack is set. */
  readonly rack: string | null
  /** Whether a leader redirects consumers to a follower in their rack. */
  readonly followersServe: boolean
  /** The zone of each listener's clients, by the listener's name in upper case. */
  readonly listenerZones: ReadonlyMap<string, string>
  readonly forwardsProduce: boolean
  readonly requestBytesMax: number
  /** -1 if idle connections are never closed. */
  readonly connectionIdleMsMax: number
  /** `connections.max.reauth.ms`: the time after which a client must re-authenticate. 0 for no limit. */
  readonly sessionMsMax: number
  readonly connectionsMax: number
  readonly connectionsPerAddressMax: number
  /** `max.connection.creation.rate`: the limit on new connections per second. */
  readonly arrivalsPerSecondMax: number
  readonly fetchBytesMax: number
  readonly fetchWaitMsMax: number
  readonly hasFetchThreads: boolean
  readonly sumsByAddOn: boolean
  readonly asksForSlices: boolean
  readonly asksForHugePages: boolean
  readonly ioRing: 'auto' | 'on' | 'off'
  readonly fetchSessionsMax: number
  readonly idsMax: number
  readonly retentionCheckIntervalMs: number
  readonly erasure: ErasureSettings
  readonly producerIdExpirationMs: number
  readonly leadersGoBack: boolean
  readonly absenceMs: number
  readonly dnsWaitMs: number
  readonly stopWaitMs: number
  readonly clusterTimeoutMs: { readonly min: number; readonly max: number }
  readonly compaction: CompactionSettings
  readonly scrub: ScrubSettings
  readonly journalBytesMax: number
  readonly logCacheBytesMax: number
  readonly clusterWritesOnce: boolean
  readonly commitIntervalMs: number
  readonly requestBudgetBytesMax: number
  readonly textFrameBytesMax: number
  readonly groupInitialRebalanceDelayMs: number
  readonly groupMinSessionTimeoutMs: number
  readonly groupMaxSessionTimeoutMs: number
  readonly groupSizeMax: number
  readonly offsetMetadataBytesMax: number
  readonly offsetsRetentionMs: number
  readonly offsetsRetentionCheckIntervalMs: number
  readonly offsetsTopicPartitions: number
  /** Capped at the number of nodes when it is used. */
  readonly offsetsTopicReplicationFactor: number
  readonly offsetsTopicSegmentBytes: number
  readonly transactionTimeoutMsMax: number
  readonly transactionalIdExpirationMs: number
  readonly transactionalIdsBytesMax: number
  readonly groupsBytesMax: number
  readonly schemasBytesMax: number
  readonly transactionTopicPartitions: number
  /** Like the minimum ISR below, this is capped at the number of nodes when it is used. */
  readonly transactionTopicReplicationFactor: number
  readonly transactionTopicMinInsyncReplicas: number
  readonly transactionTopicSegmentBytes: number
  readonly tiering: TieringSettings
  readonly access: AccessSettings
  /** `tidelog.audit.topic.enable` */
  readonly hasAuditTopic: boolean
  readonly auditRetentionMs: number
  /** Null if OAUTHBEARER authentication is not configured. */
  readonly tokens: TokenSettings | null
  /** Null unless `tidelog.sso.issuer` is set. */
  readonly singleSignOn: SingleSignOnSettings | null
  readonly quotas: QuotaSettings
  readonly failedLoginDelayMs: number
  readonly saslMechanisms: readonly SaslMechanism[]
}

export interface BrokerConfigs {
  /** The configs that were set at startup, under Kafka's names. Configs left at their default are absent. */
  readonly given: ReadonlyMap<string, string>
  /** The parsed startup values, without dynamic configs. */
  readonly settings: BrokerSettings
  /** The configs that were set at run time (`dynamic-configs.ts`). */
  readonly dynamic: DynamicConfigs
  /** The values for a topic without overrides, by topic config name. Dynamic broker configs are included. */
  readonly topicDefaults: ReadonlyMap<TopicConfigName, TopicDefault>
  /**
   * The actual values of configs that describe the running node, such as its listeners and its data directory, by name.
   */
  readonly facts: () => ReadonlyMap<string, string>
  /** The broker has an object store, so topics may use it. */
  readonly hasStore: boolean
  /** The broker runs with `--stateless`, so all topics are diskless. */
  readonly isStateless?: boolean
  /** A listener accepts client certificates. */
  readonly takesCertificates?: boolean
  /** A Kafka listener admits clients without a login even while users exist. */
  readonly servesAnonymous?: boolean
}

export interface TopicDefault {
  readonly value: string
  readonly source: 'default' | 'broker' | 'dynamicDefault' | 'dynamicBroker'
}

/** The dynamic broker configs that apply to one node. */
export interface DynamicConfigs {
  readonly node: ReadonlyMap<string, string>
  readonly cluster: ReadonlyMap<string, string>
}

export const noDynamicConfigs: DynamicConfigs = { node: new Map(), cluster: new Map() }

export type Checked<T> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly errors: readonly string[] }

const minuteMs = 60_000
const dayMs = 24 * 60 * minuteMs

/** Parses broker configs from a command line (`--set name=value`) or a file. Reports all errors, one sentence each. */
export function parseBrokerConfigs(entries: Iterable<readonly [name: string, value: string]>): Checked<BrokerConfigs> {
  const given = new Map<string, string>()
  const errors: string[] = []
  for (const [name, value] of entries) {
    const definition = brokerDefinitions.get(name)
    const error = definition === undefined ? unknownBrokerConfig(name) : checkValue(definition, value)
    if (error !== null) errors.push(error)
    else if (definition !== undefined) given.set(name, value.trim())
  }
  if (errors.length > 0) return { ok: false, errors }
  const value = resolveBroker(given)
  const { groupMinSessionTimeoutMs: min, groupMaxSessionTimeoutMs: max } = value.settings
  if (min > max)
    errors.push(`group.min.session.timeout.ms (${min}) is more than group.max.session.timeout.ms (${max}).`)
  errors.push(...heartbeatErrors(given), ...tokenConfigErrors(given, value.settings.tokens))
  // Refuse less than a day, because a value meant as days or seconds would erase the audit trail.
  if (value.settings.auditRetentionMs >= 0 && value.settings.auditRetentionMs < dayMs)
    errors.push(`tidelog.audit.retention.ms is in milliseconds, and must be at least ${dayMs} (one day), or -1.`)
  const conflict = conflictIn(value, new Map())
  if (conflict !== null) errors.push(`For topics without config overrides: ${conflict}`)
  return errors.length > 0 ? { ok: false, errors } : { ok: true, value }
}

function heartbeatErrors(given: ReadonlyMap<string, string>): string[] {
  const number = (name: string) => toNumber(given.get(name) ?? brokerDefinitions.get(name)!.default!)
  return ['consumer', 'share', 'streams'].flatMap(protocol => {
    const session = `group.${protocol}.session.timeout.ms`
    const heartbeat = `group.${protocol}.heartbeat.interval.ms`
    if (number(heartbeat) < number(session)) return []
    return `${session} (${number(session)}) must be greater than ${heartbeat} (${number(heartbeat)}).`
  })
}

/** Parses broker configs that are expected to be valid, for tests and embedding. Throws `CONFIG` if they are not. */
export function brokerConfigs(entries: Readonly<Record<string, string>> = {}): BrokerConfigs {
  const parsed = parseBrokerConfigs(Object.entries(entries))
  if (!parsed.ok) throw new TidelogError('CONFIG', parsed.errors.join(' '))
  return parsed.value
}

/**
 * Validates the topic config overrides from a client. Returns the values to store, or the message for the first error.
 */
export function checkTopicConfigs(
  entries: Iterable<readonly [name: string, value: string | null]>,
  { hasStore }: Pick<BrokerConfigs, 'hasStore'> = { hasStore: false },
): { readonly error: null; readonly configs: Map<string, string> } | { readonly error: string } {
  const configs = new Map<string, string>()
  for (const [name, value] of entries) {
    const definition = topicDefinitions.get(name)
    if (definition === undefined) return { error: unknownTopicConfig(name) }
    if (value === null) return { error: `The config ${name} has no value.` }
    const error = checkValue(definition, value, hasStore)
    if (error !== null) return { error }
    if (name === 'tidelog.flush' && value.trim() === 'store' && !hasStore)
      return { error: notStoredText('this broker has no object store; start it with --store') }
    configs.set(name, value.trim())
  }
  return { error: null, configs }
}

/**
 * Checks individually valid topic configs against each other. Returns an error message, or null if they do not
 * conflict.
 */
export function conflictIn(broker: BrokerConfigs, overrides: ReadonlyMap<string, string>): string | null {
  const [min, max] = (['min.compaction.lag.ms', 'max.compaction.lag.ms'] as const).map(name =>
    BigInt(overrides.get(name) ?? broker.topicDefaults.get(name)!.value),
  ) as [bigint, bigint]
  if (min > max) return `min.compaction.lag.ms (${min}) is more than max.compaction.lag.ms (${max}).`
  const settings = topicSettings(broker, overrides)
  if (broker.isStateless === true && settings.flush !== 'store')
    return 'A stateless cluster has only diskless topics: tidelog.flush must be store.'
  return tieringConflict(settings)
}

/**
 * Computes the settings of a topic with these overrides, which were validated when they were stored. An unknown
 * override, stored by a newer release, is ignored.
 */
export function topicSettings(broker: BrokerConfigs, overrides: ReadonlyMap<string, string>): TopicSettings {
  const text = (name: TopicConfigName) => overrides.get(name) ?? broker.topicDefaults.get(name)!.value
  const number = (name: TopicConfigName) => toNumber(text(name))
  const policies = listItems(text('cleanup.policy'))
  const link = linkIn(overrides)
  const acceptsResults = text('tidelog.results.accept').toLowerCase() === 'true'
  const strategyOf = (field: 'key' | 'value') =>
    text(`confluent.${field}.schema.validation`).toLowerCase() === 'true'
      ? (text(`confluent.${field}.subject.name.strategy`).slice(strategyPackage.length) as SchemaValidation['key'])
      : null
  const key = strategyOf('key')
  const value = strategyOf('value')
  const tableSubject = text('tidelog.table.value.subject') || null
  return {
    deletesOld: policies.includes('delete'),
    compacts: policies.includes('compact'),
    minDirtyRatio: Number(text('min.cleanable.dirty.ratio')),
    minCompactionLagMs: number('min.compaction.lag.ms'),
    maxCompactionLagMs: number('max.compaction.lag.ms'),
    deleteRetentionMs: number('delete.retention.ms'),
    compressionType: compressionTypeOf(text('compression.type')),
    gzipLevel: number('compression.gzip.level'),
    zstdLevel: number('compression.zstd.level'),
    segmentBytes: number('segment.bytes'),
    segmentMs: Math.min(
      number('segment.ms'),
      // Only sealed segments are compacted.
      policies.includes('compact') ? number('max.compaction.lag.ms') : Number.POSITIVE_INFINITY,
      // A result expires by itself, but its bytes stay until the newest result of its segment has expired.
      acceptsResults ? erasureWaitMs(broker.settings.erasure.withinMs) : Number.POSITIVE_INFINITY,
    ),
    segmentJitterMs: number('segment.jitter.ms'),
    segmentRecords: number('tidelog.segment.records'),
    segmentWriter: text('tidelog.segment.writer') === 'rotate' ? 'rotate' : 'sticky',
    retentionMs: number('retention.ms'),
    retentionBytes: number('retention.bytes'),
    maxMessageBytes: number('max.message.bytes'),
    decompressedRecordBytesMax: number('max.decompressed.message.bytes'),
    indexIntervalBytes: number('index.interval.bytes'),
    timestampType: text('message.timestamp.type') === 'LogAppendTime' ? 'LogAppendTime' : 'CreateTime',
    timestampBeforeMaxMs: number('message.timestamp.before.max.ms'),
    timestampAfterMaxMs: number('message.timestamp.after.max.ms'),
    minInsyncReplicas: number('min.insync.replicas'),
    isMinInsyncSet:
      overrides.has('min.insync.replicas') || broker.topicDefaults.get('min.insync.replicas')?.source !== 'default',
    allowsUncleanElection: text('unclean.leader.election.enable').toLowerCase() === 'true',
    fileDeleteDelayMs: number('file.delete.delay.ms'),
    // `flush.messages=1` or `flush.ms=0` asks for an fsync of every record, which overrides `relaxed`.
    flush:
      text('tidelog.flush') === 'relaxed' && number('flush.messages') > 1 && number('flush.ms') > 0
        ? 'relaxed'
        : text('tidelog.flush') === 'store'
          ? 'store'
          : 'sync',
    isTiered: text('remote.storage.enable').toLowerCase() === 'true',
    isCopyingOff: text('remote.log.copy.disable').toLowerCase() === 'true',
    localRetentionMs: number('local.retention.ms'),
    localRetentionBytes: number('local.retention.bytes'),
    keepResultsMs: number('tidelog.results.ms'),
    acceptsResults,
    keepsHistory: text('tidelog.results.history').toLowerCase() === 'true',
    idWindowMs: number('tidelog.id.window.ms'),
    keptFor: listItems(text('tidelog.retention.share.groups')).filter(groupId => groupId !== ''),
    queueHolds: queueHoldsIn(overrides, link !== null && isLinked({ link })),
    allowsDelays: text('tidelog.share.delay.enable').toLowerCase() === 'true',
    allowsPriorities: text('tidelog.share.priority.enable').toLowerCase() === 'true',
    acceptsDeadLetters: text('errors.deadletterqueue.group.enable').toLowerCase() === 'true',
    auditsReads: text('tidelog.audit.reads').toLowerCase() === 'true',
    schemaValidation: key === null && value === null ? null : { key, value },
    table:
      text('tidelog.table').toLowerCase() === 'true'
        ? {
            commitMs: number('tidelog.table.commit.ms'),
            retentionMs: number('tidelog.table.retention.ms'),
            holdMs: number('tidelog.table.hold.ms'),
            timeZone: text('tidelog.table.time.zone'),
            historyMs: number('tidelog.table.history.ms'),
            valueSubject: tableSubject,
          }
        : null,
    ...(tableSubject !== null && { tableSubject }),
    ...(link !== null && { link }),
  }
}

function compressionTypeOf(text: string): CompressionType {
  return compressionTypes.find(type => type === text) ?? 'producer'
}

/** The value of a topic config for topics without an override. Undefined if the name is not a topic config. */
export function defaultOf(broker: BrokerConfigs, name: string): string | undefined {
  return broker.topicDefaults.get(name as TopicConfigName)?.value
}

/** The configs that were set but have no effect, grouped by the reason. */
export function unusedConfigs({ given }: BrokerConfigs): Map<string, string[]> {
  const unused = [...given.keys()].filter(name => brokerDefinitions.get(name)?.unused !== undefined)
  return Map.groupBy(unused, name => brokerDefinitions.get(name)?.unused as string)
}

function resolveBroker(given: ReadonlyMap<string, string>): BrokerConfigs {
  const text = (name: BrokerConfigName) => {
    const value = given.get(name) ?? brokerDefinitions.get(name)!.default
    invariant(value !== null, 'a broker config that is read has a default')
    return value
  }
  const number = (name: BrokerConfigName) => toNumber(text(name))
  const eraseWaitMs = erasureWaitMs(number('tidelog.erase.within.ms'))
  const flag = (name: BrokerConfigName) => text(name).toLowerCase() === 'true'
  const topicDefaults = new Map<TopicConfigName, TopicDefault>()
  for (const topic of topicConfigList) topicDefaults.set(topic.name, topicDefault(topic, given))
  return {
    given,
    dynamic: noDynamicConfigs,
    topicDefaults,
    facts: () => new Map(),
    hasStore: false,
    settings: {
      autoCreateTopics: flag('auto.create.topics.enable'),
      partitionsDefault: number('num.partitions'),
      replicationFactorDefault: number('default.replication.factor'),
      deleteTopics: flag('delete.topic.enable'),
      rack: given.get('broker.rack') || null,
      followersServe: given.get('replica.selector.class') !== 'leader',
      listenerZones: listenerZonesIn(given.get('tidelog.listener.zones') ?? ''),
      forwardsProduce: flag('tidelog.produce.forward'),
      requestBytesMax: number('socket.request.max.bytes'),
      connectionIdleMsMax: number('connections.max.idle.ms'),
      sessionMsMax: number('connections.max.reauth.ms'),
      connectionsMax: number('max.connections'),
      connectionsPerAddressMax: number('max.connections.per.ip'),
      arrivalsPerSecondMax: number('max.connection.creation.rate'),
      fetchBytesMax: number('fetch.max.bytes'),
      fetchWaitMsMax: number('tidelog.fetch.wait.max.ms'),
      hasFetchThreads: flag('tidelog.fetch.threads'),
      sumsByAddOn: flag('tidelog.checksums.add.on'),
      asksForHugePages: flag('tidelog.huge.pages'),
      asksForSlices: flag('tidelog.time.slices'),
      ioRing: text('tidelog.io.uring') as BrokerSettings['ioRing'],
      idsMax: number('tidelog.ids.max'),
      fetchSessionsMax: number('max.incremental.fetch.session.cache.slots'),
      retentionCheckIntervalMs: number('log.retention.check.interval.ms'),
      erasure: { withinMs: number('tidelog.erase.within.ms') },
      producerIdExpirationMs: number('producer.id.expiration.ms'),
      scrub: {
        bytesPerSecond: number('tidelog.scrub.bytes.per.second'),
        intervalMs: number('tidelog.scrub.interval.ms'),
      },
      compaction: {
        isOn: flag('log.cleaner.enable'),
        idleMs: number('log.cleaner.backoff.ms'),
        mapBytesMax: number('log.cleaner.dedupe.buffer.size'),
      },
      stopWaitMs: number('tidelog.stop.wait.ms'),
      absenceMs: number('tidelog.cluster.absence.ms'),
      clusterTimeoutMs: { min: number('tidelog.cluster.timeout.ms'), max: number('tidelog.cluster.timeout.max.ms') },
      dnsWaitMs: number('tidelog.dns.wait.ms'),
      leadersGoBack: flag('auto.leader.rebalance.enable'),
      journalBytesMax: number('tidelog.journal.bytes'),
      logCacheBytesMax: number('tidelog.log.cache.bytes'),
      clusterWritesOnce: flag('tidelog.cluster.write.once'),
      commitIntervalMs: number('tidelog.commit.interval.ms'),
      requestBudgetBytesMax: number('tidelog.request.budget.bytes'),
      textFrameBytesMax: number('text.max.frame.bytes'),
      groupInitialRebalanceDelayMs: number('group.initial.rebalance.delay.ms'),
      groupMinSessionTimeoutMs: number('group.min.session.timeout.ms'),
      groupMaxSessionTimeoutMs: number('group.max.session.timeout.ms'),
      groupSizeMax: number('group.max.size'),
      offsetMetadataBytesMax: number('offset.metadata.max.bytes'),
      offsetsRetentionMs: number('offsets.retention.minutes') * minuteMs,
      offsetsRetentionCheckIntervalMs: number('offsets.retention.check.interval.ms'),
      offsetsTopicPartitions: number('offsets.topic.num.partitions'),
      offsetsTopicReplicationFactor: number('offsets.topic.replication.factor'),
      offsetsTopicSegmentBytes: number('offsets.topic.segment.bytes'),
      transactionTimeoutMsMax: number('transaction.max.timeout.ms'),
      transactionalIdsBytesMax: number('tidelog.transactional.ids.bytes'),
      schemasBytesMax: number('tidelog.schemas.bytes'),
      groupsBytesMax: number('tidelog.groups.bytes'),
      transactionalIdExpirationMs: number('transactional.id.expiration.ms'),
      transactionTopicPartitions: number('transaction.state.log.num.partitions'),
      transactionTopicReplicationFactor: number('transaction.state.log.replication.factor'),
      transactionTopicMinInsyncReplicas: number('transaction.state.log.min.isr'),
      transactionTopicSegmentBytes: number('transaction.state.log.segment.bytes'),
      failedLoginDelayMs: number('connection.failed.authentication.delay.ms'),
      saslMechanisms: mechanismsIn(text('sasl.enabled.mechanisms')),
      quotas: {
        rates: { samples: number('quota.window.num'), sampleMs: number('quota.window.size.seconds') * 1000 },
        changes: {
          samples: number('controller.quota.window.num'),
          sampleMs: number('controller.quota.window.size.seconds') * 1000,
        },
      },
      tokens: tokenSettings(text, name => listItems(text(name))),
      singleSignOn: singleSignOnSettings(text),
      hasAuditTopic: flag('tidelog.audit.topic.enable'),
      auditRetentionMs: number('tidelog.audit.retention.ms'),
      access: {
        // Single sign-on enables ACLs, because a provider may admit a whole company, or every account in the world.
        hasAuthorizer: text('authorizer.class.name') !== '' || text('tidelog.sso.issuer') !== '',
        superUsers: new Set(
          text('super.users')
            .split(';')
            .flatMap(name => name.trim() || []),
        ),
        namesSuperUsers: text('authorizer.class.name') !== '' && /[^;\s]/.test(text('super.users')),
        isOpenWithoutRules: flag('allow.everyone.if.no.acl.found'),
      },
      tiering: {
        taskIntervalMs: number('remote.log.manager.task.interval.ms'),
        copyBytesPerSecond: number('remote.log.manager.copy.max.bytes.per.second'),
        fetchBytesPerSecond: number('remote.log.manager.fetch.max.bytes.per.second'),
        fetchWaitMs: number('remote.fetch.max.wait.ms'),
        blockCacheBytes: number('tidelog.block.cache.bytes'),
        objectBytes: number('tidelog.store.object.bytes'),
        rollMs: number('tidelog.store.roll.ms'),
        ackMs: number('tidelog.store.ack.ms'),
        journalObjectBytes: tieringSettings.journalObjectBytes,
        sharedBytes: number('tidelog.store.shared.bytes'),
        relayObjectBytesMin: tieringSettings.relayObjectBytesMin,
        sharedMs: tieringSettings.sharedMs,
        cacheBytes: number('tidelog.store.cache.bytes'),
        metadataMs: number('tidelog.store.metadata.ms'),
        // The erasure deadline caps the default, because an orphaned object may hold deleted records.
        sweepAgeMs: Math.min(
          number('tidelog.store.sweep.age.ms'),
          given.has('tidelog.store.sweep.age.ms') ? Infinity : eraseWaitMs,
        ),
        sweepRoundMs: eraseWaitMs,
        scrubMs: (number('tidelog.store.scrub.days') || Number.POSITIVE_INFINITY) * dayMs,
      },
    },
  }
}

/** Parses `tidelog.listener.zones`, a list of `LISTENER:rack`. */
function listenerZonesIn(text: string): ReadonlyMap<string, string> {
  const colon = (item: string) => item.indexOf(':')
  return new Map(
    listItems(text).map(item => [item.slice(0, colon(item)).toUpperCase(), item.slice(colon(item) + 1).trim()]),
  )
}

/**
 * Parses `sasl.enabled.mechanisms`. GSSAPI is not supported. It is Kafka's default, which the operator may never have
 * chosen, so a list with only GSSAPI enables all supported mechanisms.
 */
function mechanismsIn(text: string): readonly SaslMechanism[] {
  const ours = listItems(text).filter(item => item !== 'GSSAPI')
  const all = brokerDefinitions.get('sasl.enabled.mechanisms')!.default!
  return (ours.length > 0 ? ours : listItems(all)) as SaslMechanism[]
}

export function topicDefault(topic: TopicConfigDefinition, given: ReadonlyMap<string, string>): TopicDefault {
  for (const synonym of topic.synonyms) {
    const value = given.get(synonym.name)
    if (value !== undefined) return { value: scaled(value, synonym.scale), source: 'broker' }
  }
  return { value: topic.default, source: 'default' }
}

function scaled(value: string, scale: number): string {
  return scale === 1 || toNumber(value) < 0 ? value : String(toNumber(value) * scale)
}
