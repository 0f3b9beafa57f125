/**
 * Jobs for NestJS, and all of `tidelog/queue`. See docs/nestjs.md.
 * @module tidelog-nestjs/queue
 */
export * from '../queue.ts'
export { checkQueue } from './jobs/health.ts'
export {
  OnWorkerEvent,
  Processor,
  type ProcessorOptions,
  type WorkerEvent,
  WorkerHost,
} from './jobs/processor.ts'
export {
  getQueueToken,
  InjectQueue,
  QueueModule,
  type RegisterQueueAsyncOptions,
  type RegisterQueueOptions,
} from './jobs/queue-module.ts'
export type { QueueModuleOptions } from './jobs/queues.ts'
export type { HealthOptions, HealthResult } from './shared/health.ts'
