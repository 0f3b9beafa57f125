/**
 * The API for embedding tidelog in a program: a broker that Kafka clients connect to, or only the log. See
 * docs/embedding.md.
 * @module tidelog
 */
// For TypeScript programs that do not include Node's types themselves.
/// <reference types="node" preserve="true" />
import './embed/check-node.ts'

export { type ErrorCode, TidelogError } from './base/errors.ts'
export type { Codec } from './clients/queue/codec.ts'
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
export type { Appended } from './embed/append.ts'
export {
  type EmbeddedBroker,
  type LagOptions,
  type ProduceOptions,
  startBroker,
  type TopicOptions,
} from './embed/broker.ts'
export type { Call } from './embed/calls.ts'
export type { TestClock } from './embed/clock.ts'
export type { Fault, FaultRule, Faults } from './embed/faults.ts'
export {
  type Cursor,
  type Log,
  type LogOptions,
  type LogReadOptions,
  type LogRecord,
  type LogSegment,
  type LogStats,
  openLog,
} from './embed/log.ts'
export type { BrokerStartOptions } from './embed/options.ts'
export type { ReadOptions } from './embed/reading.ts'
export type { Bytes, ConsumedRecord, ProducerRecord } from './embed/records.ts'
export type { Snapshot } from './embed/snapshot.ts'
export type { EmbeddedTable } from './embed/tables/table.ts'
export type { ClientTls, TlsOptions } from './embed/tls.ts'
export type { Rule } from './embed/users.ts'
