/** The module that makes the server injectable, and lets its handlers finish before anything that they use is destroyed. */
import { type ConfigurableModuleAsyncOptions, ConfigurableModuleBuilder, type DynamicModule } from '@nestjs/common'
import { firstToStop } from '../shared/first-to-stop.ts'
import { KafkaServer, type KafkaServerOptions } from './server.ts'

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN } = new ConfigurableModuleBuilder<KafkaServerOptions>().build()
class HandlersModule {}

// biome-ignore lint/complexity/noStaticOnlyClass: Nest's modules are classes
export class KafkaModule {
  static forRoot(options: KafkaServerOptions): DynamicModule {
    return KafkaModule.forRootAsync({ useFactory: () => options })
  }

  static forRootAsync(options: ConfigurableModuleAsyncOptions<KafkaServerOptions>): DynamicModule {
    const { imports = [], providers = [] } = ConfigurableModuleClass.registerAsync(options)
    const useFactory = (resolved: KafkaServerOptions) => new KafkaServer(resolved)
    const handlers = firstToStop('KafkaModule', HandlersModule, {
      provide: 'TidelogHandlers',
      inject: [KafkaServer],
      useFactory: (server: KafkaServer) => ({ onModuleDestroy: () => server.onModuleDestroy() }),
    })
    return {
      module: KafkaModule,
      global: true,
      imports: [...imports, handlers],
      providers: [...providers, { provide: KafkaServer, inject: [MODULE_OPTIONS_TOKEN], useFactory }],
      exports: [KafkaServer],
    }
  }
}
