/** The module that connects an application to its queues, and makes them injectable. */
import {
  type ConfigurableModuleAsyncOptions,
  ConfigurableModuleBuilder,
  type DynamicModule,
  type FactoryProvider,
  Inject,
  type ModuleMetadata,
} from '@nestjs/common'
import { checkOptions, nameOf, usageError } from '../../clients/shared/arguments.ts'
import { type OptionsOfQueue, type QueueModuleOptions, Queues } from './queues.ts'
import { workersModule } from './workers.ts'

// biome-ignore lint/suspicious/noExplicitAny: one call registers queues with values of several types
export interface RegisterQueueOptions<T = any> extends OptionsOfQueue<T> {
  readonly name: string
}

export interface RegisterQueueAsyncOptions extends Pick<ModuleMetadata, 'imports'>, Pick<FactoryProvider, 'inject'> {
  readonly name: string
  readonly useFactory: FactoryProvider<Omit<RegisterQueueOptions, 'name'>>['useFactory']
}

export const getQueueToken = (name: string): string => `TidelogQueue_${nameOf('queue', name)}`
export const InjectQueue = (name: string): PropertyDecorator & ParameterDecorator => Inject(getQueueToken(name))

const optionsTokenOf = (name: string) => `TidelogQueueOptions_${name}`

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN } = new ConfigurableModuleBuilder<QueueModuleOptions>().build()
class QueueOptionsModule {}

// biome-ignore lint/complexity/noStaticOnlyClass: Nest's modules are classes
export class QueueModule {
  static forRoot(options: QueueModuleOptions): DynamicModule {
    return QueueModule.forRootAsync({ useFactory: () => options })
  }

  static forRootAsync(options: ConfigurableModuleAsyncOptions<QueueModuleOptions>): DynamicModule {
    const { imports = [], providers = [] } = ConfigurableModuleClass.registerAsync(options)
    const useFactory = (resolved: QueueModuleOptions) => new Queues(resolved)
    return {
      module: QueueModule,
      global: true,
      imports: [...imports, workersModule(getQueueToken)],
      providers: [...providers, { provide: Queues, inject: [MODULE_OPTIONS_TOKEN], useFactory }],
      exports: [Queues],
    }
  }

  static registerQueue(...queues: RegisterQueueOptions[]): DynamicModule {
    const withOptions = queues.filter(queue => Object.keys(queue).length > 1)
    const factories = withOptions.map(({ name, ...options }) => ({ name, useFactory: () => options }))
    return registration(queues, factories)
  }

  static registerQueueAsync(...queues: RegisterQueueAsyncOptions[]): DynamicModule {
    for (const queue of queues) checkOptions(queue, ['name', 'imports', 'inject', 'useFactory'], 'registerQueueAsync()')
    return registration(queues, queues)
  }
}

/** The options are global, so a module that gives only a name gets the same group, codec and settings as the others. */
function registration(queues: readonly { name: string }[], factories: RegisterQueueAsyncOptions[]): DynamicModule {
  const optionsModules = factories.map(({ name, imports = [], inject = [], useFactory }) => {
    const provide = optionsTokenOf(name)
    const providers = [{ provide, inject, useFactory }]
    return { module: QueueOptionsModule, global: true, imports, providers, exports: [provide] }
  })
  const providers = queues.map(({ name }) => ({
    provide: getQueueToken(name),
    inject: [Queues, optionsTokenOf(name)].map(token => ({ token, optional: true })),
    useFactory(all: Queues | undefined, options: OptionsOfQueue | undefined) {
      if (all === undefined) throw usageError(`The queue ${name} needs a broker. Import QueueModule.forRoot({ url }).`)
      return all.open(name, options)
    },
  }))
  return { module: QueueModule, imports: optionsModules, providers, exports: providers }
}
