/** Finds an application's processors, and runs a worker for each from its start to its shutdown. */
import type { DynamicModule, OnApplicationBootstrap, OnModuleDestroy } from '@nestjs/common'
import { ContextIdFactory, MetadataScanner, ModuleRef, ModulesContainer, Reflector } from '@nestjs/core'
import type { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper.js'
import { durationMs, usageError } from '../../clients/shared/arguments.ts'
import type { Job, Queue, Worker } from '../../queue.ts'
import { firstToStop } from '../shared/first-to-stop.ts'
import {
  type DeclaredProcessor,
  eventKey,
  processorKey,
  type WorkerEvent,
  WorkerHost,
  workerOfHost,
} from './processor.ts'
import { heardFailures, isHeard, logError } from './queues.ts'

type AnyJob = Job<unknown>
type Listeners = Record<string, (...values: unknown[]) => unknown>

const reflector = new Reflector()

class WorkersModule {}

export function workersModule(tokenOf: (queue: string) => string): DynamicModule {
  const useFactory = (modules: ModulesContainer, injector: ModuleRef) => new Workers(modules, injector, tokenOf)
  return firstToStop('QueueModule', WorkersModule, {
    provide: Workers,
    inject: [ModulesContainer, ModuleRef],
    useFactory,
  })
}

class Workers implements OnApplicationBootstrap, OnModuleDestroy {
  readonly #modules: ModulesContainer
  readonly #injector: ModuleRef
  readonly #tokenOf: (queue: string) => string
  readonly #running: { worker: Worker; graceMs: number }[] = []
  #isStopping = false

  constructor(modules: ModulesContainer, injector: ModuleRef, tokenOf: (queue: string) => string) {
    this.#modules = modules
    this.#injector = injector
    this.#tokenOf = tokenOf
  }

  async onApplicationBootstrap(): Promise<void> {
    const providers = [...this.#modules.values()].flatMap(module => [...module.providers.values()])
    // Several tokens may stand for one instance.
    const byInstance = new Map(providers.map(provider => [provider.instance, provider]))
    try {
      for (const [instance, provider] of byInstance) {
        if (typeof instance?.constructor !== 'function') continue
        const declared = reflector.get<DeclaredProcessor | undefined>(processorKey, instance.constructor)
        if (declared !== undefined) this.#start(provider, declared)
      }
    } catch (error) {
      await this.onModuleDestroy()
      throw error
    }
  }

  async onModuleDestroy(): Promise<void> {
    this.#isStopping = true
    await Promise.allSettled(this.#running.map(({ worker, graceMs }) => worker.stop({ timeoutMs: graceMs })))
  }

  #start(provider: InstanceWrapper, { queue, graceMs = 20_000, ...options }: DeclaredProcessor): void {
    const { instance } = provider
    if (!(instance instanceof WorkerHost)) throw usageError(`The processor ${provider.name} must extend WorkerHost.`)
    durationMs('graceMs', graceMs)
    const isShared = provider.isDependencyTreeStatic() && !provider.isTransient
    const hosts = new WeakMap<AnyJob, Promise<WorkerHost>>()
    const hostOf = async (job: AnyJob | undefined) => {
      if (isShared || job === undefined) return instance
      if (!hosts.has(job)) hosts.set(job, this.#hostFor(job, provider, worker))
      return hosts.get(job)!
    }
    const listeners = listenersOf(instance)
    const emit = async (event: WorkerEvent, job: AnyJob | undefined, ...values: unknown[]) => {
      for (const method of listeners.get(event) ?? []) {
        try {
          await ((await hostOf(job)) as unknown as Listeners)[method]!(...values)
        } catch (error) {
          if (event === 'error') logError(queue, error, job)
          else onError(error, job)
        }
      }
    }
    const onError = (error: unknown, job: AnyJob | undefined) => {
      if (isHeard(error, job)) return
      // A processor with a scope has no instance without a job.
      if (listeners.has('error') && (isShared || job !== undefined)) void emit('error', job, error, job)
      else logError(queue, error, job)
    }
    const handler = async (job: AnyJob) => {
      await emit('active', job, job)
      try {
        return await (await hostOf(job)).process(job)
      } catch (error) {
        // With this reason the job uses no attempt. After a shutdown's abort, its database may be closed.
        if (this.#isStopping) job.signal.throwIfAborted()
        if (listeners.has('failed')) heardFailures.set(job, error)
        await emit('failed', job, job, error)
        throw error
      }
    }
    const worker = this.#queue(queue).work(handler, {
      ...options,
      // A worker with this hook shares no syncs.
      ...(listeners.has('completed') && { onCompleted: (job, result) => emit('completed', job, job, result) }),
      ...(listeners.has('error') && { onError }),
      onDead: (job, error) => emit('dead', job, job, error),
    })
    workerOfHost.set(instance, worker)
    this.#running.push({ worker, graceMs })
    // Unhandled on purpose: the application must not stay up without its worker.
    void worker.done.then()
  }

  #queue(name: string): Queue<unknown> {
    try {
      return this.#injector.get(this.#tokenOf(name), { strict: false })
    } catch {
      throw usageError(`A processor needs the queue ${name}. Import QueueModule.registerQueue({ name: '${name}' }).`)
    }
  }

  async #hostFor(job: AnyJob, provider: InstanceWrapper, worker: Worker): Promise<WorkerHost> {
    const context = ContextIdFactory.create()
    this.#injector.registerRequestByContextId(job, context)
    const host = await this.#injector.resolve(provider.token, context, { strict: false })
    workerOfHost.set(host, worker)
    return host
  }
}

/** The names of the methods for each event. */
function listenersOf(host: WorkerHost): Map<WorkerEvent | undefined, string[]> {
  const prototype = Object.getPrototypeOf(host)
  return Map.groupBy(new MetadataScanner().getAllMethodNames(prototype), name =>
    reflector.get(eventKey, prototype[name]),
  )
}
