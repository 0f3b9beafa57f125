/**
 * The client for the queues of a remote broker or cluster, over HTTP. It loads none of the broker's code. See
 * docs/queues.md.
 * @module tidelog/queue
 */
// Pulls in Node's types, for TypeScript programs that do not include them.
/// <reference types="node" preserve="true" />

export { type ErrorCode, TidelogError } from './base/errors.ts'
export type { Codec } from './clients/queue/codec.ts'
export { type Connection, connect } from './clients/queue/connection.ts'
export type { ConnectOptions } from './clients/queue/http-client.ts'
export type { IdleOptions } from './clients/queue/idle.ts'
export type { Job, RawRecord, ReleaseOptions } from './clients/queue/job.ts'
export type { ResultOptions } from './clients/queue/job-lookups.ts'
export type {
  EndedJob,
  HistoryOptions,
  HistoryPage,
  JobPage,
  JobStatus,
  JobSummary,
  JobsOptions,
} from './clients/queue/job-status.ts'
export type { Handler } from './clients/queue/named-jobs.ts'
export type {
  AddOptions,
  CancelOptions,
  JobContent,
  NamedQueue,
  NewJob,
  Queue,
  QueueOptions,
  TakeOptions,
} from './clients/queue/queue-types.ts'
export type {
  Added,
  AddedJob,
  CancelOutcome,
  JobError,
  JobOptions,
  JobState,
  PromoteOutcome,
  QueueInfo,
  RetriedJobs,
  Schedule,
  Scheduled,
  Timing,
} from './clients/queue/transport.ts'
export type { ErrorListener, Worker, WorkOptions } from './clients/queue/worker.ts'
export type { CodecContext, StandardSchema } from './clients/shared/format-types.ts'
export { InvalidRecordError } from './clients/shared/invalid-records.ts'
