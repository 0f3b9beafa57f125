/**
 * The operations on a queue, each declared once. A declaration gives the HTTP route, the validation of its body, its
 * part of the OpenAPI file, and the types of the client and of the queue service. Body types describe validated bodies.
 */

import {
  array,
  boolean,
  either,
  integer,
  map,
  named,
  nullable,
  number,
  object,
  oneOf,
  type Schema,
  string,
  type TypeOf,
  tuple,
} from '../base/json-schema.ts'
import { type JobOption, jobOptions } from './job-options.ts'
import type { JsonBytes } from './json-bytes.ts'

/** What an add does if the group has an unfinished job with the same id. `add` does not look for one. */
export const idRules = ['skip', 'replace', 'supersede', 'add'] as const
/** Requests between nodes encode a member of the next three lists as its index. */
export const receiptActions = ['accept', 'release', 'reject', 'renew', 'giveBack', 'postpone'] as const
export const listedStates = ['locked', 'delayed', 'ready', 'blocked'] as const
/** A `finished` job has no stored end: it was cancelled or has expired, or its end could not be written. */
export const foundStates = ['ready', 'delayed', 'blocked', 'locked', 'completed', 'dead', 'finished'] as const
export const endStates = ['completed', 'dead'] as const

/** A field for which null means the same as leaving it out. */
const omissible = <T>(schema: Schema<T>) => nullable(schema) as Schema<T | undefined>
const whole = (minimum: number, description?: string): Schema<number> => ({ ...integer(description), minimum })
const list = <T>(items: Schema<T>): Schema<readonly T[]> => ({ ...array(items), minItems: 1, maxItems: 10_000 })

export const queueCounts = {
  ready: integer(),
  locked: integer(),
  delayed: integer(),
  blocked: integer(),
  dead: integer(),
  expired: integer(),
  completed: integer(),
  oldestAgeMs: nullable(number()),
  deadLettersWaiting: integer(),
  deadLetterProblem: nullable(string()),
  isPaused: boolean(),
  holdsLog: boolean('Whether an unfinished job keeps records that are older than retention.ms.'),
  isMemoryFull: boolean("Whether a leader's memory for queues keeps it from reading further jobs."),
}

export const lastError = nullable(
  named(
    'LastError',
    object({ text: string(), partition: integer(), offset: integer(), atMs: integer() }),
    'The newest error that a worker has reported. Null without Read on the topic.',
  ),
)

export const bytes: Schema<JsonBytes> = named(
  'Bytes',
  either(nullable(string()), object({ base64: string() })),
  'A string for valid UTF-8, base64 for other bytes, or null.',
)

/** `Buffer`, in a form that the console can import without Node's types. */
type NodeBuffer = typeof globalThis extends { Buffer: { isBuffer(value: unknown): value is infer B } } ? B : never

const header = tuple(string(), bytes)
export const givenBytes = bytes as Schema as Schema<NodeBuffer | null>
export const givenHeaders = nullable(either(map(bytes), array(header))) as Schema as Schema<
  readonly (readonly [string, NodeBuffer | null])[]
>
/** A job's error text. A client may have truncated it within a character, which must not fail the acknowledgement. */
export const givenError = omissible(string('Why the job failed. It is cut to 2,048 bytes.'))

const optionalCount = omissible(whole(0))
const givenOptions = Object.fromEntries(
  Object.entries(jobOptions).map(([option, { min, description }]) => [option, omissible(whole(min, description))]),
) as Record<JobOption, typeof optionalCount>
const content = { key: bytes, value: bytes, headers: array(header) }
const place = object({ partition: whole(0), offset: whole(0) })
const jobName = {
  partition: optionalCount,
  offset: optionalCount,
  id: omissible(string('Instead of `partition` and `offset`.')),
}
const address = object({ topic: string() }, jobName)
const page = {
  limit: omissible(whole(1, 'At most 1,000. Default: 100.')),
  after: omissible(string('The `next` of the previous page.')),
}
const unchanged = ['locked', 'finished', 'unknown'] as const
const stored = array(
  nullable(boolean()),
  'If a record has an id: false for each that another job with its id kept out, and null if that is unknown.',
)

export const historyFields = {
  id: nullable(string('This field and the next three are those of a job in the history.')),
  name: nullable(string()),
  startedAtMs: nullable(integer('When its last attempt began.')),
  endedAtMs: integer(),
}

export type FoundJob = TypeOf<typeof foundJob>
const foundJob = named(
  'FoundJob',
  object(
    {
      partition: integer(),
      offset: integer(),
      timestampMs: integer(),
      state: oneOf(foundStates),
      deliveries: integer(),
      untilMs: nullable(integer('The due time, or the end of the lock.')),
      error: nullable(string('The last error. For a completed job, why its result was not kept.')),
      progress: nullable(string()),
      result: nullable(string()),
      record: nullable(object(content)),
    },
    historyFields,
  ),
)
const results = array(
  object(
    { code: string('`OK`, or an error code.') },
    {
      lockMs: integer(),
      message: string(),
      hint: string(),
      notStored: string('Why the result or the progress was not kept.'),
      isCancelled: boolean('The job was cancelled while it was locked. It is not delivered again.'),
    },
  ),
  'One for each acknowledgement.',
)
const needsRead = 'Needs Read on the group and on the topic.'
const seeQueues = 'docs/queue-reference.md lists the ACLs that it needs.'

const once = object({
  client: string(),
  sequence: whole(0),
  sinceMs: whole(0),
  partitions: whole(0),
  isRetry: boolean(),
})
const basis = object({ nowMs: integer(), partitions: integer() }, { hasTestClock: boolean() })

/** The operations that every job goes through. The route of `records` belongs to the topic. */
export const deliveryOperations = {
  records: {
    id: 'produce',
    action: 'produce',
    isRoutine: true,
    quota: 'producer_byte_rate',
    summary: 'Produce records',
    description: 'Needs Write on the topic. Responds when all records are durable.',
    body: object(
      {
        records: list(
          object(
            { value: givenBytes },
            {
              key: givenBytes,
              headers: givenHeaders,
              partition: optionalCount,
              timestampMs: optionalCount,
              delayMs: optionalCount,
              atMs: omissible(whole(0, 'Replaces `delayMs` if a test has moved the clock of an embedded broker.')),
              id: omissible(string('The record is not stored if the topic has one with this id within its window.')),
              ...givenOptions,
              ifUnfinished: omissible(oneOf(idRules)),
              index: omissible(whole(0, 'In a retry with `once`: the position of the record in the first attempt.')),
            },
          ),
        ),
      },
      { once: omissible(once), group: omissible(string('The queue in which `ifUnfinished` looks for the id.')) },
    ),
    response: object({ records: array(place) }, { stored, basis }),
    refusalFields: {
      records: array(nullable(place), 'Null for each record that is not known to be written.'),
      stored,
      basis,
    },
  },
  take: {
    id: 'take',
    quota: 'consumer_byte_rate',
    summary: 'Take and lock records of a queue',
    description: needsRead,
    body: object(
      { topic: string() },
      { max: omissible(whole(1)), waitMs: omissible(whole(0, 'At most 30 seconds are waited.')) },
    ),
    response: object(
      {
        records: array(
          object(
            {
              receipt: string(),
              partition: integer(),
              offset: integer(),
              deliveryCount: integer(),
              attempts: integer('The `deliveryCount` of the last attempt.'),
              lockMs: integer(),
              timestampMs: integer(),
              ...content,
            },
            {
              isSuspect: boolean('The record may be what crashes its workers. Process it alone.'),
            },
          ),
        ),
      },
      {
        keepsResults: boolean('Whether the topic keeps the results of jobs with ids.'),
        keepsHistory: boolean('Whether it also keeps those of other jobs.'),
      },
    ),
  },
  acknowledge: {
    id: 'acknowledge',
    summary: 'Accept, release, reject, renew, postpone or give back taken records',
    description: needsRead,
    body: object(
      {
        topic: string(),
        acknowledgements: list(
          object(
            { receipt: string(), type: oneOf(receiptActions) },
            {
              delayMs: optionalCount,
              error: givenError,
              result: omissible(string('With accept. At most 16,384 bytes.')),
              progress: omissible(string('With renew. At most 1,024 bytes.')),
            },
          ),
        ),
      },
      {
        mayWait: boolean('Lets the broker wait up to 10 ms for further acknowledgements, to store them with one sync.'),
      },
    ),
    response: object({ results }),
    refusalFields: { results },
  },
} as const

export const givenLetterTopic = omissible(
  either(string('The name of the dead-letter topic.'), oneOf([false], 'Dead jobs are only counted.')),
)

/**
 * The operations that manage a queue. Each is a route of the group, and a method of the same name in the queue service.
 * `action` is its name in the log.
 */
export const controls = {
  setup: {
    id: 'setUpQueue',
    action: 'set up queue',
    summary: "Create a queue's topics, and store its settings",
    description: seeQueues,
    body: object(
      { topic: string() },
      {
        partitions: optionalCount,
        attempts: optionalCount,
        backoffMs: optionalCount,
        backoffMsMax: optionalCount,
        lockMs: optionalCount,
        partitionConcurrency: omissible(integer('The most locked jobs in each partition.')),
        order: omissible(string()),
        keyConcurrency: omissible(
          integer('The most jobs of one key that run at once, while the keys take turns. 0 removes both.'),
        ),
        isolation: omissible(string()),
        deadLetters: givenLetterTopic,
        idWindowMs: optionalCount,
        keepResultsMs: omissible(integer('How long the results of jobs with ids are kept. 0 keeps none.')),
        keepHistory: omissible(
          boolean('Whether the ends of all jobs are kept for `keepResultsMs`, and can be listed.'),
        ),
        rateMax: omissible(integer('The most deliveries within `ratePerMs`. 0 removes the limit.')),
        ratePerMs: optionalCount,
        retentionMs: omissible(integer("The topic's retention.ms. -1 for no limit.")),
        keepUnfinished: omissible(boolean("Whether retention by time waits for this queue's unfinished jobs.")),
      },
    ),
    response: object({}),
  },
  info: {
    id: 'countQueue',
    summary: "Count a queue's records",
    description: seeQueues,
    body: object({ topic: string() }),
    response: object({ ...queueCounts, hasBegun: boolean('False until a worker has asked for a record.'), lastError }),
  },
  retry: {
    id: 'retryDeadLetters',
    action: 'retry dead letters',
    summary: "Put a queue's dead letters back, or that of one job",
    description: seeQueues,
    // A null `job` or `letter` alone is refused: a client's mistake must not retry every job.
    body: object({}, { job: address, letter: omissible(place) }),
    response: object({ retried: integer(), skipped: integer() }),
  },
  discard: {
    id: 'discardDeadLetters',
    action: 'discard dead letters',
    summary: "Mark a queue's dead letters as handled: all, the older ones, or those of one job or id",
    description: seeQueues,
    body: object(
      {},
      {
        job: address,
        letter: place,
        olderThanMs: whole(0, 'Only the jobs that died so long ago.'),
        topic: string("Only the jobs of this topic. Default: those of all the group's topics."),
      },
    ),
    response: object({ discarded: integer() }),
  },
  cancel: {
    id: 'cancelJob',
    action: 'cancel job',
    isRoutine: true,
    summary: 'Cancel a job',
    description: needsRead,
    body: object(
      { topic: string() },
      {
        ...jobName,
        all: boolean('With `id`: every waiting job that has it. The outcome is `locked` if one runs.'),
        running: boolean(
          'A locked job is not delivered again, and its renewals say so. The outcome is still `locked`.',
        ),
      },
    ),
    response: object({ outcome: oneOf(['cancelled', ...unchanged]) }),
  },
  jobs: {
    id: 'readJobs',
    quota: 'consumer_byte_rate',
    summary: 'The jobs of a queue in one state, with their whole records',
    description:
      'Needs Describe on the group, and Read on the topic or, for dead jobs, on the dead-letter topic. A page may be short and still have a `next`.',
    body: object({ topic: string(), state: oneOf([...listedStates, 'dead']) }, page),
    response: object({
      jobs: array(
        object({
          partition: integer(),
          offset: integer(),
          deliveries: integer(),
          untilMs: integer('The end of the lock, the due time, or 0.'),
          timestampMs: nullable(integer()),
          error: nullable(string()),
          ...content,
        }),
      ),
      next: nullable(string()),
    }),
  },
  clear: {
    id: 'clearQueue',
    action: 'clear queue',
    summary: 'Cancel all jobs that no worker has locked',
    description: needsRead,
    body: object({ topic: string() }, { keepDelayed: boolean() }),
    response: object({ cancelled: integer() }),
  },
  job: {
    id: 'findJob',
    quota: 'consumer_byte_rate',
    waits: true,
    summary: 'Find a job by its id, or wait for its end',
    description: 'Needs Describe on the group and Read on the topic.',
    body: object(
      { topic: string(), id: string() },
      { waitMs: omissible(whole(0, 'How long to wait while the job is unfinished. At most 10 seconds are waited.')) },
    ),
    response: object({ job: nullable(foundJob) }),
  },
  history: {
    id: 'readHistory',
    quota: 'consumer_byte_rate',
    summary: 'The jobs of a queue that have ended, newest first',
    description: 'Needs Describe on the group and Read on the topic. A page may be short and still have a `next`.',
    body: object({ topic: string() }, { state: omissible(oneOf(endStates)), name: omissible(string()), ...page }),
    response: object({ jobs: array(foundJob), next: nullable(string()) }),
  },
  promote: {
    id: 'promoteJob',
    action: 'promote job',
    isRoutine: true,
    summary: "End a waiting job's delay or backoff",
    description: needsRead,
    body: address,
    response: object({ outcome: oneOf(['promoted', ...unchanged]) }),
  },
  pause: {
    id: 'pauseQueue',
    action: 'pause queue',
    summary: "Stop a queue's deliveries",
    description: 'Needs AlterConfigs on the group.',
    body: object({}),
    response: object({}),
  },
  resume: {
    id: 'resumeQueue',
    action: 'resume queue',
    summary: "Resume a queue's deliveries",
    description: 'Needs AlterConfigs on the group.',
    body: object({}),
    response: object({}),
  },
} as const

export const scheduleFields = {
  topic: string(),
  name: string(),
  cron: nullable(string()),
  timeZone: nullable(string()),
  everyMs: nullable(integer()),
  nextMs: nullable(integer('The next tick. It is in the past while its job cannot be written.')),
  last: nullable(object({ tickMs: integer(), partition: integer(), offset: integer() })),
  problem: nullable(string('Why the tick that is due has not added its job.')),
}

export const optionalScheduleFields = {
  skipWhileUnfinishedIn: string('A tick adds no job while this group has not finished the last one.'),
}

/** The operations on a topic's schedules. Each is a route of the topic. */
export const scheduleOperations = {
  schedule: {
    id: 'setSchedule',
    action: 'set schedule',
    quota: 'producer_byte_rate',
    summary: 'Create or replace a schedule',
    description: 'Needs Write on the topic. Give either `cron` or `everyMs`.',
    body: object(
      {
        name: string(),
        job: object({ value: givenBytes }, { key: givenBytes, headers: givenHeaders, ...givenOptions }),
      },
      {
        cron: omissible(string('Five fields, or six with the seconds first.')),
        timeZone: omissible(string('The zone of `cron`, such as `Europe/Berlin`. The default is UTC.')),
        everyMs: omissible(integer('At least 1000. The ticks are its multiples since 1970.')),
        skipWhileUnfinishedIn: omissible(optionalScheduleFields.skipWhileUnfinishedIn),
      },
    ),
    response: object({ nextMs: integer('The time of the next tick.') }),
  },
  unschedule: {
    id: 'removeSchedule',
    action: 'remove schedule',
    summary: 'Remove a schedule',
    description: 'Needs Write on the topic.',
    body: object({ name: string() }),
    response: object({ removed: boolean('False if there was no such schedule.') }),
  },
  schedules: {
    id: 'listSchedules',
    summary: "List a topic's schedules",
    description: 'Needs Describe on the topic.',
    body: object({}),
    response: object({ schedules: array(named('Schedule', object(scheduleFields, optionalScheduleFields))) }),
  },
} as const

type Operations = typeof deliveryOperations & typeof controls & typeof scheduleOperations
export type Control = keyof typeof controls
export type BodyOf<Name extends keyof Operations> = TypeOf<Operations[Name]['body']>
export type ResultOf<Name extends keyof Operations> = TypeOf<Operations[Name]['response']>
