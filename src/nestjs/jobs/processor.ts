/** How an application declares a processor: its base class and its decorators. */
import { applyDecorators, Injectable, type Scope, SetMetadata } from '@nestjs/common'
import { workOptionNames } from '../../clients/queue/worker.ts'
import { checkOptions, nameOf, oneOf, usageError } from '../../clients/shared/arguments.ts'
import type { Job, Worker, WorkOptions } from '../../queue.ts'

export const processorKey = 'tidelog:processor'
export const eventKey = 'tidelog:worker-event'

const events = ['active', 'completed', 'failed', 'dead', 'error'] as const
export type WorkerEvent = (typeof events)[number]

export interface ProcessorOptions<T = unknown> extends Omit<WorkOptions<T>, 'onCompleted' | 'onDead' | 'onError'> {
  /** With `Scope.REQUEST`, each job gets its own instance, which can inject the job as `REQUEST`. */
  readonly scope?: Scope
  /** How long running jobs may take at a shutdown. 20 s by default. */
  readonly graceMs?: number
}

const insteadOfHooks = { onCompleted: '@OnWorkerEvent', onDead: '@OnWorkerEvent', onError: '@OnWorkerEvent' }
const optionNames = [...workOptionNames.filter(name => !(name in insteadOfHooks)), 'scope', 'graceMs']

export interface DeclaredProcessor extends Omit<ProcessorOptions, 'scope'> {
  readonly queue: string
}

export const workerOfHost = new WeakMap<WorkerHost, Worker>()

export abstract class WorkerHost {
  /** The job is completed if this returns, and retried if it throws. */
  abstract process(job: Job<unknown>): unknown

  get worker(): Worker {
    const worker = workerOfHost.get(this)
    if (worker === undefined) throw usageError('A worker starts only after all onApplicationBootstrap hooks.')
    return worker
  }
}

/** Runs the jobs of a registered queue in a provider that extends `WorkerHost`. */
export function Processor<T = unknown>(queue: string, options: ProcessorOptions<T> = {}): ClassDecorator {
  checkOptions(options, optionNames, '@Processor', insteadOfHooks)
  const { scope, ...others } = options
  const declared = { ...others, queue: nameOf('queue', queue) }
  return applyDecorators(Injectable(scope === undefined ? {} : { scope }), SetMetadata(processorKey, declared))
}

/** Makes a method of a processor a listener. What it throws is reported, and does not change the job. */
export function OnWorkerEvent(event: WorkerEvent): MethodDecorator {
  return SetMetadata(eventKey, oneOf('The event of @OnWorkerEvent', event, events))
}
