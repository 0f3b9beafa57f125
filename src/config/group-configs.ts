/**
 * Interprets group configs. The order of precedence is: the group's own value, the broker's dynamic config, the
 * broker's startup config, the built-in default. A group's own value is validated against the broker's bounds when it
 * is set. It is also clamped to them when it is read, because the bounds may differ after a restart.
 */

import { ownLetterTopicOf } from '../security/own-letter-topics.ts'
import { brokerDefinition } from './config-definitions.ts'
import { checkValue, listItems, shorten, toNumber } from './config-values.ts'
import type { BrokerConfigs } from './configs.ts'
import {
  type GroupConfigDefinition,
  type GroupConfigName,
  groupConfigList,
  type HeartbeatProtocol,
} from './group-config-list.ts'
import { nearestName } from './nearest-name.ts'
import { queueBackoffMs, queueMark } from './queue-defaults.ts'
import { topicNameProblem } from './topic-names.ts'

/** One group's configs for each type of group, together with the broker's limits for groups. */
export interface GroupConfig {
  readonly consumer: ConsumerGroupConfig
  readonly share: ShareGroupConfig
  readonly streams: StreamsGroupConfig
}

export interface MembershipConfig {
  readonly sessionTimeoutMs: number
  /** Less than the session timeout, unless that is 1. */
  readonly heartbeatIntervalMs: number
  readonly assignmentIntervalMs: number
  readonly sizeMax: number
}

const consumerAssignorNames = ['uniform', 'range'] as const
export type ConsumerAssignorName = (typeof consumerAssignorNames)[number]

export interface ConsumerGroupConfig extends MembershipConfig {
  /** Never empty; the first is the default. */
  readonly assignors: readonly ConsumerAssignorName[]
  /** Whether `group.consumer.migration.policy` lets a classic group with members become a consumer group. */
  readonly allowsUpgrade: boolean
  /**
   * Whether `group.consumer.migration.policy` lets a classic member join a consumer group that has no classic members
   * yet.
   */
  readonly allowsMixing: boolean
}

export type ShareOffsetReset =
  | { readonly to: 'earliest' | 'latest' }
  | { readonly to: 'duration'; readonly durationMs: number }

export interface ShareGroupConfig extends MembershipConfig {
  readonly deliveryCountLimit: number
  readonly lockDurationMs: number
  /** The maximum number of locked records per partition. */
  readonly locksMax: number
  readonly offsetReset: ShareOffsetReset
  /**
   * Whether `share.isolation.level` is `read_committed`. Null if the group does not set it; the level then depends on
   * which kind of client created the group.
   */
  readonly readsCommitted: boolean | null
  readonly allowsRenewal: boolean
  readonly backoffMs: number
  /** At least `backoffMs`. */
  readonly backoffMsMax: number
  readonly order: 'none' | 'key'
  /** The maximum number of locked records per key and partition. With 0 there is no limit, and keys take no turns. */
  readonly keyConcurrency: number
  readonly isPaused: boolean
  /** At most `max` deliveries from one topic within any `windowMs`. Null for no limit. */
  readonly rate: { readonly max: number; readonly windowMs: number } | null
  /** Null for a group without a dead letter topic. */
  readonly deadLetters: DeadLetterConfig | null
  /** The broker's limit on share sessions, for all groups together. */
  readonly sessionsMax: number
}

export interface DeadLetterConfig {
  readonly topic: string
  readonly copiesRecord: boolean
  /**
   * The prefix that the broker requires of the topic's name. As in Kafka, it is checked when a dead letter is written.
   */
  readonly requiredPrefix: string
  readonly createsTopic: boolean
  /** Whether the topic is the broker's own, because the queue names none. The ACLs of the jobs' topics then apply. */
  readonly isOwn: boolean
}

export interface StreamsGroupConfig extends MembershipConfig {
  readonly standbyReplicas: number
  readonly initialRebalanceDelayMs: number
}

type Overrides = ReadonlyMap<string, string>
export type BrokerLayers = Pick<BrokerConfigs, 'given' | 'dynamic'>

const definitions: ReadonlyMap<string, GroupConfigDefinition> = new Map(groupConfigList.map(row => [row.name, row]))
const protocols: readonly HeartbeatProtocol[] = ['consumer', 'share', 'streams']

/**
 * Computes a group's effective configs. The overrides were validated when they were stored, and one that this release
 * does not know is ignored.
 */
export function groupConfig(broker: BrokerLayers, overrides: Overrides = new Map(), groupId = ''): GroupConfig {
  const text = (name: GroupConfigName) => effectiveValue(broker, overrides, definitions.get(name)!)
  const number = (name: GroupConfigName) => toNumber(text(name))
  const membership = (protocol: HeartbeatProtocol): MembershipConfig => {
    const sessionTimeoutMs = number(`${protocol}.session.timeout.ms`)
    const intervalMs = number(`${protocol}.heartbeat.interval.ms`)
    return {
      sessionTimeoutMs,
      // A start refuses such configs, but a group's stored ones can meet other defaults later.
      heartbeatIntervalMs: intervalMs < sessionTimeoutMs ? intervalMs : Math.ceil(sessionTimeoutMs / 3),
      assignmentIntervalMs: number(`${protocol}.assignment.interval.ms`),
      sizeMax: toNumber(brokerValue(broker, `group.${protocol}.max.size`)),
    }
  }
  const backoffMs = number('tidelog.share.retry.backoff.ms')
  const rate = { max: number('tidelog.share.rate.max'), windowMs: number('tidelog.share.rate.window.ms') }
  const hasOwnLetters = overrides.has(queueMark) && !overrides.has('errors.deadletterqueue.topic.name')
  const deadLetters = {
    isOwn: false,
    topic: text('errors.deadletterqueue.topic.name'),
    copiesRecord: isTrue(text('errors.deadletterqueue.copy.record.enable')),
    requiredPrefix: brokerValue(broker, 'errors.deadletterqueue.topic.name.prefix'),
    createsTopic: isTrue(brokerValue(broker, 'errors.deadletterqueue.auto.create.topics.enable')),
  }
  return {
    consumer: {
      ...membership('consumer'),
      assignors: assignorsIn(brokerValue(broker, 'group.consumer.assignors')),
      allowsUpgrade: /^(?:bidirectional|upgrade)$/i.test(brokerValue(broker, 'group.consumer.migration.policy')),
      allowsMixing: !/^disabled$/i.test(brokerValue(broker, 'group.consumer.migration.policy')),
    },
    share: {
      ...membership('share'),
      deliveryCountLimit: number('share.delivery.count.limit'),
      lockDurationMs: number('share.record.lock.duration.ms'),
      locksMax: number('share.partition.max.record.locks'),
      offsetReset: parseOffsetReset(text('share.auto.offset.reset')) ?? { to: 'latest' },
      readsCommitted: overrides.has('share.isolation.level')
        ? text('share.isolation.level') === 'read_committed'
        : null,
      allowsRenewal: isTrue(text('share.renew.acknowledge.enable')),
      backoffMs,
      backoffMsMax: Math.max(backoffMs, number('tidelog.share.retry.backoff.max.ms')),
      order: text('tidelog.share.order') === 'key' ? 'key' : 'none',
      keyConcurrency: number('tidelog.share.key.concurrency'),
      isPaused: isTrue(text('tidelog.share.paused')),
      rate: rate.max > 0 ? rate : null,
      deadLetters: hasOwnLetters ? ownLettersOf(groupId) : deadLetters.topic === '' ? null : deadLetters,
      sessionsMax: toNumber(brokerValue(broker, 'group.share.max.share.sessions')),
    },
    streams: {
      ...membership('streams'),
      standbyReplicas: number('streams.num.standby.replicas'),
      initialRebalanceDelayMs: number('streams.initial.rebalance.delay.ms'),
    },
  }
}

function ownLettersOf(groupId: string): DeadLetterConfig {
  return { topic: ownLetterTopicOf(groupId), copiesRecord: true, requiredPrefix: '', createsTopic: true, isOwn: true }
}

export function groupDefinition(name: string): GroupConfigDefinition | undefined {
  return definitions.get(name)
}

/** The value that applies to a group with these overrides. */
export function effectiveValue(broker: BrokerLayers, overrides: Overrides, row: GroupConfigDefinition): string {
  const own = overrides.get(row.name)
  if (own === undefined && row.name === 'tidelog.share.retry.backoff.ms' && overrides.has(queueMark))
    return String(Math.min(queueBackoffMs, Number(overrides.get('tidelog.share.retry.backoff.max.ms') ?? Infinity)))
  if (own === undefined) return row.synonym === undefined ? row.default : brokerValue(broker, row.synonym)
  const { min, max } = boundsOf(broker, row)
  return Number(own) > max ? String(max) : Number(own) < min ? String(min) : own
}

/** Returns an error message if the group config cannot be set to this value, or null if it can. */
export function groupConfigProblem(broker: BrokerLayers, name: string, text: string): string | null {
  const row = definitions.get(name)
  if (row === undefined) {
    const nearest = nearestName(name, definitions.keys())
    return `Unknown group config name: ${shorten(name)}${nearest === null ? '.' : `; did you mean ${nearest}?`}`
  }
  const malformed = checkValue(row, text)
  if (malformed !== null) return malformed
  const problem = valueProblem(broker, row, text.trim())
  return problem === null ? null : `Invalid value '${shorten(text)}' for ${name}: ${problem}`
}

/**
 * Checks a group's individually valid overrides against each other. Returns an error message, or null if they do not
 * conflict.
 */
export function groupConfigConflict(broker: BrokerLayers, overrides: Overrides): string | null {
  const number = (name: GroupConfigName) => toNumber(effectiveValue(broker, overrides, definitions.get(name)!))
  for (const protocol of protocols) {
    const session = `${protocol}.session.timeout.ms` as const
    const heartbeat = `${protocol}.heartbeat.interval.ms` as const
    if ((overrides.has(session) || overrides.has(heartbeat)) && number(session) <= number(heartbeat))
      return `${session} (${number(session)}) must be greater than ${heartbeat} (${number(heartbeat)}).`
  }
  const first = 'tidelog.share.retry.backoff.ms'
  const limit = 'tidelog.share.retry.backoff.max.ms'
  if (overrides.has(limit) && number(first) > number(limit))
    return `${first} (${number(first)}) is more than ${limit} (${number(limit)}).`
  if (overrides.get('tidelog.share.order') === 'key' && number('tidelog.share.key.concurrency') > 0)
    return "tidelog.share.key.concurrency and tidelog.share.order=key exclude each other. A queue keeps its earlier settings, so also give order: 'none' or keyConcurrency: 0."
  return null
}

function valueProblem(broker: BrokerLayers, row: GroupConfigDefinition, value: string): string | null {
  if (row.name === 'share.auto.offset.reset' && parseOffsetReset(value) === null)
    return 'it must be earliest, latest or by_duration:PnDTnHnMn.nS, such as by_duration:PT12H.'
  if (row.name === 'errors.deadletterqueue.topic.name' && value !== '')
    return value.startsWith('__') ? "it must not start with '__'." : topicNameProblem(value)
  const { min, max } = boundsOf(broker, row)
  if (Number(value) < min) return `it must be at least ${min} (the broker's ${row.lowerBound?.name}).`
  if (Number(value) > max) return `it must be at most ${max} (the broker's ${row.upperBound?.name}).`
  return null
}

function boundsOf(broker: BrokerLayers, { lowerBound, upperBound }: GroupConfigDefinition) {
  return {
    min: lowerBound === undefined ? Number.NEGATIVE_INFINITY : toNumber(brokerValue(broker, lowerBound.name)),
    max: upperBound === undefined ? Number.POSITIVE_INFINITY : toNumber(brokerValue(broker, upperBound.name)),
  }
}

function brokerValue({ dynamic, given }: BrokerLayers, name: string): string {
  return dynamic.node.get(name) ?? dynamic.cluster.get(name) ?? given.get(name) ?? brokerDefinition(name)!.default!
}

const isTrue = (text: string) => text.toLowerCase() === 'true'

/** Parses `group.consumer.assignors`. As in Kafka, an assignor may also be given by its class name. */
function assignorsIn(text: string): readonly ConsumerAssignorName[] {
  const names = listItems(text).map(item =>
    item.replace(/^org\.apache\.kafka\.coordinator\.group\.assignor\.(\w+)Assignor$/, '$1').toLowerCase(),
  )
  const known = [...new Set(names)].flatMap(name => consumerAssignorNames.find(one => one === name) ?? [])
  return known.length > 0 ? known : consumerAssignorNames
}

/**
 * An ISO 8601 duration as Java's `Duration` parses it: days, hours, minutes and seconds. At least one is required, and
 * none may be negative.
 */
const durationPattern =
  /^\+?P(?!$)(?:(\d{1,9})D)?(?:T(?!$)(?:(\d{1,9})H)?(?:(\d{1,12})M)?(?:(\d{1,12}(?:[.,]\d{0,9})?)S)?)?$/i

function parseOffsetReset(text: string): ShareOffsetReset | null {
  if (text === 'earliest' || text === 'latest') return { to: text }
  const prefix = 'by_duration:'
  const match = text.startsWith(prefix) ? durationPattern.exec(text.slice(prefix.length)) : null
  if (match === null) return null
  const part = (index: number) => Number(match[index]?.replace(',', '.') ?? 0)
  const seconds = ((part(1) * 24 + part(2)) * 60 + part(3)) * 60 + part(4)
  return { to: 'duration', durationMs: Math.min(Number.MAX_SAFE_INTEGER, Math.round(seconds * 1000)) }
}
