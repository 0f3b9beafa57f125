/**
 * All group configs, and the broker configs that provide their defaults and bounds. Kafka's configs keep their names,
 * and tidelog's start with `tidelog.`. `group-configs.ts` interprets them.
 */
import type { ConfigDefinition } from './topic-config-list.ts'

/**
 * The group protocols in which members join and get assignments through heartbeats alone (KIP-848), unlike the classic
 * protocol.
 */
export type HeartbeatProtocol = 'consumer' | 'share' | 'streams'

export const keyConcurrencyMax = 10_000

type BrokerName = `group.${HeartbeatProtocol}.${string}` | `errors.deadletterqueue.${string}`
type BrokerRow = ConfigDefinition & { readonly name: BrokerName }

export interface GroupConfigDefinition extends ConfigDefinition {
  readonly default: string
  /** The broker config that provides the default. */
  readonly synonym?: BrokerName
  /** The broker configs that bound a group's own value. */
  readonly lowerBound?: BrokerRow
  readonly upperBound?: BrokerRow
}

interface Inherited {
  readonly default: number
  /** The absolute minimum of the config's value, whatever lower bound the broker is configured with. */
  readonly min: number
  readonly lowerBound?: number
  readonly upperBound?: number
  readonly doc: string
}

/** An integer config whose default is the broker's `group.NAME`, bounded by `group.PROTOCOL.min.…` and `group.PROTOCOL.max.…`. */
function inherited<const Name extends `${HeartbeatProtocol}.${string}`>(name: Name, row: Inherited) {
  const { min, lowerBound, upperBound, doc } = row
  const bound = (side: 'min' | 'max', value: number): BrokerRow => ({
    name: `group.${name.replace(/\.(?:num\.)?/, `.${side}.`)}` as BrokerName,
    type: 'int',
    default: String(value),
    min,
    doc: `The ${side}imum value of the group config ${name}.`,
  })
  return {
    name,
    type: 'int',
    default: String(row.default),
    min,
    synonym: `group.${name}` as BrokerName,
    ...(lowerBound === undefined ? {} : { lowerBound: bound('min', lowerBound) }),
    ...(upperBound === undefined ? {} : { upperBound: bound('max', upperBound) }),
    doc,
  } as const
}

/** A config of Kafka that has no effect, and whose default is the broker's `group.NAME`. */
function withoutEffect<const Name extends `${HeartbeatProtocol}.${string}`>(
  name: Name,
  unused: string,
  row: Pick<GroupConfigDefinition, 'type' | 'default' | 'min' | 'doc'>,
) {
  return { ...row, name, unused, synonym: `group.${name}` as BrokerName } as const
}

const noWarmUp = 'streams groups have no warm-up tasks'

function membershipRows<const Protocol extends HeartbeatProtocol>(protocol: Protocol) {
  return [
    inherited(`${protocol}.assignment.interval.ms`, {
      default: 1000,
      min: 0,
      lowerBound: 0,
      upperBound: 15_000,
      doc: `The minimum time between two assignments of a ${protocol} group.`,
    }),
    withoutEffect(`${protocol}.assignor.offload.enable`, 'the assignor runs on the event loop', {
      type: 'boolean',
      default: 'true',
      doc: `Whether the assignor of a ${protocol} group runs on a background thread.`,
    }),
    inherited(`${protocol}.heartbeat.interval.ms`, {
      default: 5000,
      min: 1,
      lowerBound: 5000,
      upperBound: 15_000,
      doc: `How often the members of a ${protocol} group send heartbeats.`,
    }),
    inherited(`${protocol}.session.timeout.ms`, {
      default: 45_000,
      min: 1,
      lowerBound: 45_000,
      upperBound: 60_000,
      doc: `How long a member of a ${protocol} group stays a member without a heartbeat.`,
    }),
  ]
}

const rows = [
  ...membershipRows('consumer'),
  ...membershipRows('share'),
  ...membershipRows('streams'),
  {
    name: 'errors.deadletterqueue.copy.record.enable',
    type: 'boolean',
    default: 'false',
    doc: 'Whether a dead letter has the key, value and headers of the failed record, besides the headers that identify it.',
  },
  {
    name: 'errors.deadletterqueue.topic.name',
    type: 'string',
    default: '',
    doc: "The topic for a share group's dead letters: records that were rejected or reached the delivery limit. Empty for none. If it is not set, a group that was opened as a queue keeps them in a topic of the broker's.",
  },
  {
    name: 'share.auto.offset.reset',
    type: 'string',
    default: 'latest',
    doc: 'Where a share group starts in a partition that is new to it: `earliest`, `latest`, or `by_duration:` and an ISO 8601 duration, such as `by_duration:PT12H`.',
  },
  inherited('share.delivery.count.limit', {
    default: 5,
    min: 1,
    lowerBound: 1,
    upperBound: 1000,
    doc: 'The maximum number of deliveries of a record to a share group.',
  }),
  {
    name: 'share.isolation.level',
    type: 'string',
    default: 'read_uncommitted',
    oneOf: ['read_committed', 'read_uncommitted'],
    doc: 'Whether a share group receives the records of open and aborted transactions. Unless this is set, workers of `queue()`, HTTP and the text protocol get only committed records, and so does a group that they began.',
  },
  inherited('share.partition.max.record.locks', {
    default: 2000,
    min: 1,
    lowerBound: 1,
    upperBound: 1_000_000,
    doc: 'The maximum number of records of one partition that a share group has locked at a time.',
  }),
  inherited('share.record.lock.duration.ms', {
    default: 30_000,
    min: 1,
    lowerBound: 100,
    upperBound: 43_200_000,
    doc: 'How long a delivered record stays locked unless its consumer acknowledges it or renews the lock.',
  }),
  {
    name: 'share.renew.acknowledge.enable',
    type: 'boolean',
    default: 'true',
    doc: 'Whether the consumers of a share group may renew locks.',
  },
  inherited('streams.initial.rebalance.delay.ms', {
    default: 3000,
    min: 0,
    doc: 'How long a new streams group waits for more members before its first assignment.',
  }),
  inherited('streams.num.standby.replicas', {
    default: 0,
    min: 0,
    upperBound: 2,
    doc: 'The number of standby replicas of each stateful task of a streams group.',
  }),
  {
    name: 'streams.assignor.name',
    type: 'string',
    default: 'sticky',
    oneOf: ['sticky'],
    doc: 'The assignor of a streams group.',
  },
  withoutEffect('streams.rack.aware.assignment.tags', 'the assignor ignores client tags', {
    type: 'list',
    default: '',
    doc: 'The client tags over whose values standby tasks are spread.',
  }),
  withoutEffect('streams.num.warmup.replicas', noWarmUp, {
    type: 'int',
    default: '2',
    min: 0,
    doc: 'The most warm-up tasks of a streams group.',
  }),
  withoutEffect('streams.acceptable.recovery.lag', noWarmUp, {
    type: 'long',
    default: '10000',
    min: 0,
    doc: 'The lag at which a warm-up task has caught up.',
  }),
  withoutEffect('streams.task.offset.interval.ms', noWarmUp, {
    type: 'int',
    default: '60000',
    min: 1,
    doc: 'How often members report the offsets of their tasks.',
  }),
  {
    name: 'tidelog.share.key.concurrency',
    type: 'int',
    default: '0',
    min: 0,
    max: keyConcurrencyMax,
    doc: 'The most records of one key in a partition that a share group holds at once. The keys then take turns. 0 means neither. It excludes tidelog.share.order=key.',
  },
  {
    name: 'tidelog.share.order',
    type: 'string',
    default: 'none',
    oneOf: ['none', 'key'],
    doc: 'With `key`, a share group receives a record only after it has finished all earlier records of that key in the partition.',
  },
  {
    name: 'tidelog.share.paused',
    type: 'boolean',
    default: 'false',
    doc: 'Whether a share group receives no records. Locked records can still be acknowledged.',
  },
  {
    name: 'tidelog.share.rate.max',
    type: 'int',
    default: '0',
    min: 0,
    doc: 'The most deliveries that a share group gets from one topic within tidelog.share.rate.window.ms. 0 means no limit.',
  },
  {
    name: 'tidelog.share.rate.window.ms',
    type: 'int',
    default: '1000',
    min: 1,
    doc: 'The period to which tidelog.share.rate.max applies.',
  },
  {
    name: 'tidelog.share.retry.backoff.max.ms',
    type: 'int',
    default: '900000',
    min: 0,
    doc: 'The limit up to which tidelog.share.retry.backoff.ms doubles.',
  },
  {
    name: 'tidelog.share.retry.backoff.ms',
    type: 'int',
    default: '0',
    min: 0,
    doc: 'How long a record waits after its first failed delivery to a share group. The wait doubles with each failure, with jitter. For a group that was opened as a queue, the default is 1000.',
  },
] as const satisfies readonly GroupConfigDefinition[]

export type GroupConfigName = (typeof rows)[number]['name']

/** Sorted by name. */
export const groupConfigList: readonly GroupConfigDefinition[] = rows.toSorted((a, b) => (a.name < b.name ? -1 : 1))

const sizeRow = (protocol: HeartbeatProtocol, members: number): BrokerRow => ({
  name: `group.${protocol}.max.size`,
  type: 'int',
  default: String(members),
  min: 1,
  doc: `The maximum number of members of a ${protocol} group.`,
})

export const groupBrokerConfigList: readonly BrokerRow[] = [
  ...groupConfigList.flatMap(({ synonym, lowerBound, upperBound, ...row }) =>
    synonym === undefined ? [] : [{ ...row, name: synonym }, lowerBound ?? [], upperBound ?? []].flat(),
  ),
  sizeRow('consumer', 2_147_483_647),
  sizeRow('share', 200),
  sizeRow('streams', 2_147_483_647),
  {
    name: 'errors.deadletterqueue.auto.create.topics.enable',
    type: 'boolean',
    default: 'false',
    doc: "Whether the broker creates a share group's dead letter topic if it does not exist.",
  },
  {
    name: 'errors.deadletterqueue.topic.name.prefix',
    type: 'string',
    default: 'dlq.',
    doc: 'The required prefix of dead letter topics; empty to allow any name.',
  },
  {
    name: 'group.consumer.assignors',
    type: 'list',
    default: 'uniform,range',
    doc: 'The assignors that consumers may choose with group.remote.assignor; the first is the default. Other names than `uniform` and `range` are ignored.',
  },
  {
    name: 'group.consumer.migration.policy',
    type: 'string',
    default: 'bidirectional',
    items: {
      form: 'one of bidirectional, upgrade, downgrade, disabled',
      pattern: /^(?:bidirectional|upgrade|downgrade|disabled)$/i,
    },
    doc: 'Whether a classic group with members may become a consumer group: `bidirectional` and `upgrade` allow it. A group only turns back when it is empty.',
  },
  {
    name: 'group.share.max.share.sessions',
    type: 'int',
    default: '2000',
    min: 1,
    doc: 'The maximum number of share sessions on a broker.',
  },
]
