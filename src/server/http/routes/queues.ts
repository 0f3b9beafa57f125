/**
 * The HTTP routes that produce records and work on queues. Their handlers are in `writes/queue-routes.ts`, which the
 * broker loads at startup. Their schemas are kept here, so that startup does not load them.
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
  tuple,
} from '../../../base/json-schema.ts'
import { cancelOutcomes, listedStates } from '../../../broker/queues/api.ts'
import { type FoundJob, foundStates, idRules, promoteOutcomes } from '../../../broker/queues/found-job.ts'
import { receiptActions } from '../../../broker/queues/messages.ts'
import { lastError } from '../../../services/gateway/admin/types.ts'
import type { JsonBytes } from '../../../wire/json-bytes.ts'
import type { Operation, WriteRoute } from '../route.ts'
import { queueHandlers } from '../writes/queue-routes.ts'

const unknownCount = nullable(integer())

export const queueCounts = {
  ready: unknownCount,
  locked: unknownCount,
  delayed: unknownCount,
  blocked: unknownCount,
  dead: unknownCount,
  expired: unknownCount,
  completed: unknownCount,
  oldestAgeMs: nullable(number()),
  deadLettersWaiting: unknownCount,
  deadLetterProblem: nullable(string()),
  isPaused: nullable(boolean()),
  holdsLog: nullable(boolean('Whether an unfinished job keeps records that are older than retention.ms.')),
}

export const bytes: Schema<JsonBytes> = named(
  'Bytes',
  either(nullable(string()), object({ base64: string() })),
  'A string for valid UTF-8, base64 for other bytes, or null.',
)

const optionalCount = nullable(integer())
const header = tuple(string(), bytes)
const place = object({ partition: integer(), offset: integer() })
const address = object(
  { topic: string() },
  { partition: integer(), offset: integer(), id: string('Instead of `partition` and `offset`.') },
)
const stored = array(
  nullable(boolean()),
  'If a record has an id: false for each that another job with its id kept out, and null if that is unknown.',
)

export const foundJob: Schema<FoundJob> = named(
  'FoundJob',
  object({
    partition: integer(),
    offset: integer(),
    timestampMs: integer(),
    state: oneOf(foundStates),
    deliveries: integer(),
    untilMs: nullable(integer('The due time, or the end of the lock.')),
    error: nullable(string('The last error. For a completed job, why its result was not kept.')),
    progress: nullable(string()),
    result: nullable(string()),
    record: nullable(object({ key: bytes, value: bytes, headers: array(header) })),
  }),
)
const results = array(
  object(
    { code: string('`OK`, or an error code.') },
    {
      lockMs: integer(),
      message: string(),
      hint: string(),
      notStored: string('Why the result or the progress was not kept.'),
    },
  ),
  'One for each acknowledgement.',
)
const needsRead = 'Needs Read on the group and on the topic.'
const seeQueues = 'docs/queue-reference.md lists the ACLs that it needs.'

type Key = keyof typeof queueHandlers

const once = object({
  client: string(),
  sequence: integer(),
  sinceMs: integer(),
  partitions: integer(),
  isRetry: boolean(),
})
const basis = object({ nowMs: integer(), partitions: integer() }, { hasTestClock: boolean() })

const operations: Record<Key, Operation> = {
  'POST /api/v1/topics/:name/records': {
    id: 'produce',
    summary: 'Produce records',
    description: 'Needs Write on the topic. Responds when all records are durable.',
    body: object(
      {
        records: array(
          object(
            { value: bytes },
            {
              key: bytes,
              headers: nullable(either(map(bytes), array(header))),
              partition: optionalCount,
              timestampMs: optionalCount,
              delayMs: optionalCount,
              atMs: nullable(integer('Replaces `delayMs` if a test has moved the clock of an embedded broker.')),
              id: nullable(string('The record is not stored if the topic has one with this id within its window.')),
              priority: nullable(integer('From -10 to 10. Higher ones are delivered first. Default: 0.')),
              attempts: nullable(integer("From 1 to 1,000, in place of the queue's setting.")),
              backoffMs: nullable(integer("At most a day, in place of the queue's setting.")),
              ifUnfinished: nullable(oneOf(idRules)),
              index: nullable(integer('In a retry with `once`: the position of the record in the first attempt.')),
            },
          ),
        ),
      },
      { once: nullable(once), group: nullable(string('The queue in which `ifUnfinished` looks for the id.')) },
    ),
    response: object({ records: array(place) }, { stored, basis }),
    refusalFields: {
      records: array(nullable(place), 'Null for each record that is not known to be written.'),
      stored,
      basis,
    },
  },
  'POST /api/v1/groups/:name/take': {
    id: 'take',
    summary: 'Take and lock records of a queue',
    description: needsRead,
    body: object(
      { topic: string() },
      { max: optionalCount, waitMs: nullable(integer('At most 30 seconds are waited.')) },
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
              lockMs: integer(),
              timestampMs: integer(),
              key: bytes,
              value: bytes,
              headers: array(header),
            },
            {
              attempts: integer('The `deliveryCount` of the last attempt.'),
              isSuspect: boolean('The record may be what crashes its workers. Process it alone.'),
            },
          ),
        ),
      },
      { keepsResults: boolean('Whether the topic keeps the results of jobs with ids.') },
    ),
  },
  'POST /api/v1/groups/:name/acknowledge': {
    id: 'acknowledge',
    summary: 'Accept, release, reject, renew or give back taken records',
    description: needsRead,
    body: object(
      {
        topic: string(),
        acknowledgements: array(
          object(
            { receipt: string(), type: oneOf(receiptActions) },
            {
              delayMs: optionalCount,
              error: nullable(string('Why the job failed. It is cut to 2,048 bytes.')),
              result: nullable(string('With accept. At most 16,384 bytes.')),
              progress: nullable(string('With renew. At most 1,024 bytes.')),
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
  'POST /api/v1/groups/:name/setup': {
    id: 'setUpQueue',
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
        order: nullable(string()),
        isolation: nullable(string()),
        deadLetters: nullable(string('The name of the dead-letter topic.')),
        idWindowMs: optionalCount,
        keepResultsMs: nullable(integer('How long the results of jobs with ids are kept. 0 keeps none.')),
        rateMax: nullable(integer('The most deliveries within `ratePerMs`. 0 removes the limit.')),
        ratePerMs: optionalCount,
        retentionMs: nullable(integer("The topic's retention.ms. -1 for no limit.")),
        keepUnfinished: nullable(boolean("Whether retention by time waits for this queue's unfinished jobs.")),
      },
    ),
    response: object({}),
  },
  'POST /api/v1/groups/:name/info': {
    id: 'countQueue',
    summary: "Count a queue's records",
    description: seeQueues,
    body: object({ topic: string() }),
    response: object({ ...queueCounts, hasBegun: boolean('False until a worker has asked for a record.'), lastError }),
  },
  'POST /api/v1/groups/:name/retry': {
    id: 'retryDeadLetters',
    summary: "Put a queue's dead letters back, or that of one job",
    description: seeQueues,
    body: object({}, { job: address, letter: nullable(place) }),
    response: object({ retried: integer(), skipped: integer() }),
  },
  'POST /api/v1/groups/:name/cancel': {
    id: 'cancelJob',
    summary: 'Cancel a job that no worker has locked',
    description: needsRead,
    body: address,
    response: object({ outcome: oneOf(cancelOutcomes) }),
  },
  'POST /api/v1/groups/:name/jobs': {
    id: 'readJobs',
    summary: 'The jobs of a queue in one state, with their whole records',
    description:
      'Needs Describe on the group, and Read on the topic or, for dead jobs, on the dead-letter topic. A page may be short and still have a `next`.',
    body: object(
      { topic: string(), state: oneOf([...listedStates, 'dead']) },
      {
        limit: nullable(integer('At most 1,000. Default: 100.')),
        after: nullable(string('The `next` of the previous page.')),
      },
    ),
    response: object({
      jobs: array(
        object({
          partition: integer(),
          offset: integer(),
          deliveries: integer(),
          untilMs: integer('The end of the lock, the due time, or 0.'),
          timestampMs: nullable(integer()),
          error: nullable(string()),
          key: bytes,
          value: bytes,
          headers: array(header),
        }),
      ),
      next: nullable(string()),
    }),
  },
  'POST /api/v1/groups/:name/clear': {
    id: 'clearQueue',
    summary: 'Cancel all jobs that no worker has locked',
    description: needsRead,
    body: object({ topic: string() }, { keepDelayed: boolean() }),
    response: object({ cancelled: integer() }),
  },
  'POST /api/v1/groups/:name/job': {
    id: 'findJob',
    summary: 'Find a job by its id, or wait for its end',
    description: 'Needs Describe on the group and Read on the topic.',
    body: object(
      { topic: string(), id: string() },
      { waitMs: nullable(integer('How long to wait while the job is unfinished. At most 10 seconds are waited.')) },
    ),
    response: object({ job: nullable(foundJob) }),
  },
  'POST /api/v1/groups/:name/promote': {
    id: 'promoteJob',
    summary: "End a waiting job's delay or backoff",
    description: needsRead,
    body: address,
    response: object({ outcome: oneOf(promoteOutcomes) }),
  },
  'POST /api/v1/groups/:name/pause': {
    id: 'pauseQueue',
    summary: "Stop a queue's deliveries",
    description: 'Needs AlterConfigs on the group.',
    body: object({}),
    response: object({}),
  },
  'POST /api/v1/groups/:name/resume': {
    id: 'resumeQueue',
    summary: "Resume a queue's deliveries",
    description: 'Needs AlterConfigs on the group.',
    body: object({}),
    response: object({}),
  },
}

export const queueRoutes: Record<`POST ${string}`, Operation & WriteRoute> = {}
for (const key of Object.keys(operations) as Key[]) queueRoutes[key] = { ...operations[key], ...queueHandlers[key] }
