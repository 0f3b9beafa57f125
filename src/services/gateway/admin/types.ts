/**
 * Request and response types of `/api/v1` for topics, groups and queues. A null figure always means that it is unknown.
 */
import {
  array,
  boolean,
  integer,
  named,
  nextPage,
  nullable,
  number,
  type ObjectOf,
  object,
  oneOf,
  string,
  type TypeOf,
} from '../../../base/json-schema.ts'
import { historyFields, lastError } from '../../../wire/queue-operations.ts'

const count = (description?: string) => nullable(integer(description))
const total = integer('How many entries match, on all pages.')
export type GroupKind = TypeOf<typeof groupType>
const groupType = oneOf(['classic', 'consumer', 'share', 'streams'])

export type Lag = ObjectOf<typeof lag>
const lag = {
  lag: count(
    'Records after the committed offsets and the start of the log; of a queue, its unfinished jobs. Null if not known.',
  ),
  lagSeconds: nullable(number('The age of the oldest of them.')),
}

export type ConsumerLag = ObjectOf<typeof consumerLag>
const consumerLag = {
  ...lag,
  recordsWithoutCommit: count(
    'Records in the partitions in which the group has no committed offset. `lag` leaves them out, so it is incomplete unless this is 0.',
  ),
}

export type TopicSize = ObjectOf<typeof topicSize>
const topicSize = {
  name: string(),
  id: string(),
  internal: boolean(),
  partitions: integer(),
  replicationFactor: integer(),
  compacted: boolean(),
  diskless: boolean(),
  tiered: boolean(),
  records: count('The number of offsets. Null while a partition is unavailable.'),
  bytes: count('Of one replica, on disks or in the object store.'),
  unavailable: integer('Partitions whose leader is missing or did not respond.'),
}

export type TopicSummary = ObjectOf<typeof topicFields>
const topicFields = {
  ...topicSize,
  recordsInPerSecond: nullable(number()),
  bytesInPerSecond: nullable(number()),
  bytesOutPerSecond: nullable(number()),
  lastWriteMs: count(),
  groups: array(
    object({ id: string(), ...lag }),
    "The three with the most lag. The topic's lag is that of the first, or null if an unavailable partition hides a group's lag.",
  ),
  groupCount: integer(),
  ...lag,
  recordsWithoutCommit: count('The highest of its groups.'),
}
const groupsComplete = boolean('False if groups may be missing, because a coordinator did not respond.')

export type TopicSummaries = TypeOf<typeof topicSummaries>
export const topicSummaries = object({
  topics: array(named('TopicSummary', object(topicFields))),
  total,
  groupsComplete,
  mayCreate: boolean(),
  hasStore: boolean('Whether the cluster has an object store.'),
})

export type TopicDetails = TypeOf<typeof topicDetails>
export const topicDetails = object(
  {
    ...topicFields,
    groupsComplete,
    /** The operations that the caller's ACLs allow. */
    may: object({ produce: boolean(), addPartitions: boolean(), delete: boolean() }),
    /** Whether records can be deleted by offset. False for internal topics, and for `cleanup.policy=compact` alone. */
    trimmable: boolean(),
  },
  {
    /** Only for a topic that is or was linked. */
    link: object({
      state: oneOf(['linked', 'promoting', 'promoted']),
      sourceClusterId: string(),
      lag: nullable(integer('The offsets that the source had beyond the copy when a copier last reported.')),
      silentMs: nullable(integer('The longest time since a partition got records, or was found complete.')),
      stopped: array(object({ partition: integer(), reason: string() })),
    }),
    /** Only while `tidelog.table` is true. A figure is null if the writer does not know it, or does not respond. */
    table: object({
      rows: nullable(integer()),
      bytes: nullable(integer()),
      lag: nullable(integer('The offsets that the table lacked when its writer last read the topic.')),
      behindMs: nullable(integer('The time since the table last had every record.')),
      errorRows: nullable(integer('The rows that were written with an error.')),
      missedOffsets: nullable(integer('The offsets that the topic deleted before the table had read them.')),
      problem: nullable(string()),
    }),
  },
)

export type PartitionSummaries = TypeOf<typeof partitionSummaries>
export type PartitionSummary = PartitionSummaries['partitions'][number]
export const partitionSummaries = object({
  partitions: array(
    object({
      partition: integer(),
      leader: count(),
      replicas: array(integer()),
      inSyncReplicas: array(integer()),
      start: count('Null if the leader did not respond, like end and bytes.'),
      end: count(),
      bytes: count(),
    }),
  ),
  replicationFactor: count('Null for a diskless topic.'),
  total,
})

export type TopicConfigs = TypeOf<typeof topicConfigs>
export type ShownConfig = TopicConfigs['configs'][number]
export const topicConfigs = object({
  editable: boolean('Whether the client may change them.'),
  id: string(),
  configs: array(
    object({
      name: string(),
      value: nullable(string()),
      source: oneOf(
        ['topic', 'node', 'cluster', 'broker', 'default'],
        'node and cluster are dynamic broker configs; broker is what the node was started with.',
      ),
      inherited: nullable(string('The value that holds while the topic has none of its own.')),
      type: oneOf(['boolean', 'short', 'int', 'long', 'double', 'string', 'list']),
      oneOf: nullable(array(string(), 'The allowed values, or of a list the allowed items.')),
      readOnly: boolean(),
      help: string(),
    }),
  ),
})

/**
 * `from` and `to` are the topic's override, or null for no override. The change is refused unless the current override
 * equals `from`.
 */
export type ConfigChange = TypeOf<typeof configChange>
export const configChange = object({
  name: string(),
  from: nullable(string("The topic's own value as the client saw it; null if it had none.")),
  to: nullable(string('Null resets the config.')),
})

export type Target =
  | { readonly to: 'earliest' | 'latest' }
  /** `value` is a time in ms since 1970, an offset, or the number of records to shift by. */
  | { readonly to: 'time' | 'offset' | 'shift'; readonly value: number }

export const range = { start: integer(), end: integer() }

/** The records of a partition below `before` are to be deleted. */
export type Cut = ObjectOf<typeof cut>
export const cut = { partition: integer(), before: integer('Records below this offset are deleted.') }

export type TrimPreview = TypeOf<typeof trimPreview>
export const trimPreview = object({ id: string(), partitions: array(object({ ...cut, ...range })) })

export type RetentionPreview = TypeOf<typeof retentionPreview>
export const retentionPreview = object({
  records: integer('The offsets that the topic has.'),
  deleted: integer('Those beyond the limits. A record stays until its whole segment is.'),
})

export type Move = ObjectOf<typeof move>
export const move = {
  topic: string(),
  topicId: string(),
  partition: integer(),
  /**
   * The group's offset at the time of the preview, or null if it had none. The reset is refused if that offset has
   * changed.
   */
  from: count('Null where the group has no position.'),
  to: integer(),
}

export type ResetPreview = TypeOf<typeof resetPreview>
export const resetPreview = object({
  moves: array(object({ ...move, ...range })),
  members: integer('A reset is refused unless this is 0.'),
})

export type JobCounts = NonNullable<TypeOf<typeof jobs>>
const jobs = nullable(
  named(
    'JobCounts',
    object({
      ready: count(),
      locked: count(),
      delayed: count(),
      blocked: count(),
      completed: count(),
      dead: count(),
      expired: count(),
      deadLettersWaiting: count(),
    }),
  ),
)

const isPaused = boolean('Whether the group is a queue whose deliveries are paused.')

export type GroupSummaries = TypeOf<typeof groupSummaries>
export type GroupLag = Omit<GroupSummaries['groups'][number], 'topicCount' | 'isPaused'>
export const groupSummaries = object({
  groups: array(
    object({
      id: string(),
      type: groupType,
      state: string(),
      /** Null if the coordinator did not respond in time. `topics` is empty then. */
      members: count('Null if the coordinator did not respond in time.'),
      topics: array(object({ topic: string(), ...consumerLag }), 'The three with the most lag.'),
      topicCount: integer(),
      isPaused,
      /** Null unless the group is a queue. */
      jobs,
      ...consumerLag,
    }),
  ),
  total,
  complete: groupsComplete,
})

export type Position = TypeOf<typeof position>
const position = object({
  partition: integer(),
  start: count(),
  end: count(),
  offset: count('The committed offset; of a queue, the lowest unfinished one.'),
  jobs,
  ...consumerLag,
})

export type Member = TypeOf<typeof groupMembers>[number]
export const groupMembers = array(
  object(
    {
      id: string(),
      instanceId: nullable(string()),
      clientId: string(),
      clientHost: string(),
      /** Null if the group does not use the consumer protocol. */
      assignment: nullable(array(object({ topic: string(), partitions: array(integer()) }))),
    },
    {
      stopped: boolean('Only for a static member that has left. It keeps its partitions until its session ends.'),
    },
  ),
)

export type GroupDetails = TypeOf<typeof groupDetails>
export type TopicPositions = GroupDetails['topics'][number]
export const groupDetails = object({
  id: string(),
  type: groupType,
  state: string(),
  protocol: string(),
  members: groupMembers,
  topics: array(
    object({
      topic: string(),
      positions: array(position),
      jobs,
      /** Why counts are missing, or why dead letters cannot be written. */
      problem: nullable(string()),
      ...consumerLag,
    }),
  ),
  jobs,
  leftOut: integer('Positions after the first 10,000.'),
  deadLetterTopic: nullable(string()),
  isPaused,
  /** The operations that the caller's ACLs allow. `read` is needed to reset the group, and to cancel and retry jobs. */
  may: object({
    read: boolean(),
    readTopic: boolean('Whether the client may read at least one of its topics.'),
    pause: boolean(),
    delete: boolean(),
    seeLetters: boolean(),
  }),
  ...consumerLag,
})

export type GroupConfigs = TypeOf<typeof groupConfigs>
export const groupConfigs = object({
  configs: array(
    object({
      name: string(),
      value: nullable(string()),
      isSet: boolean("False if the value is the broker's."),
      help: string(),
    }),
  ),
})

/** The first bytes of a key or value: as text, or as hex digits if they are not UTF-8. */
export type Excerpt = NonNullable<TypeOf<typeof excerpt>>
const excerpt = nullable(
  named(
    'Excerpt',
    object({ text: string(), encoding: oneOf(['utf8', 'hex']), bytes: integer('Of the whole.'), truncated: boolean() }),
    'The first 512 bytes.',
  ),
)

export type ListedJobs = TypeOf<typeof listedJobs>
export type ListedJob = ListedJobs['jobs'][number]
export const listedJobs = object({
  jobs: array(
    object({
      partition: integer(),
      offset: integer(),
      deliveries: integer(),
      untilMs: integer('The end of the lock, or the due time.'),
      timestampMs: nullable(number('Null if the record is deleted or does not decode.')),
      error: nullable(string('The last error that a worker reported.')),
      name: nullable(string()),
      id: nullable(string()),
      key: excerpt,
      value: excerpt,
    }),
  ),
  next: nextPage,
  lastError,
})

const letter = object({ partition: integer(), offset: integer() })

const shownJob = object(
  {
    partition: integer(),
    offset: integer(),
    state: string(),
    deliveries: integer(),
    untilMs: nullable(number('The end of the lock, or the due time.')),
    timestampMs: nullable(number('When it was added. Null for a job that is known only from its dead letter.')),
    error: nullable(string()),
    progress: nullable(string()),
    result: nullable(string()),
    key: excerpt,
    value: excerpt,
  },
  historyFields,
)

export type JobById = TypeOf<typeof jobById>
export const jobById = object(
  { job: nullable(shownJob) },
  {
    /** Only for a dead job that can be retried. */
    letter,
    hidesDeadJobs: boolean('Only if the client may not read the dead-letter topic, which may have the job.'),
  },
)

export type JobHistory = TypeOf<typeof jobHistory>
export const jobHistory = object({
  jobs: array(shownJob),
  next: nextPage,
  isKept: boolean('Whether the queue keeps a history.'),
})

export type DeadJobs = TypeOf<typeof deadJobs>
export type DeadJob = DeadJobs['jobs'][number]
export const deadJobs = object({
  deadLetterTopic: string(),
  jobs: array(
    object({
      /** Topic of the original job. `partition` and `offset` also refer to the original. */
      topic: string(),
      partition: integer(),
      offset: integer(),
      diedAtMs: number(),
      deliveries: count(),
      reason: string(),
      error: nullable(string('The last error that a worker reported.')),
      name: nullable(string()),
      id: nullable(string()),
      key: excerpt,
      value: excerpt,
      /** Position of the job's record in the dead-letter topic. */
      letter,
    }),
  ),
  next: nextPage,
})
