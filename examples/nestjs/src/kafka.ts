/**
 * A NestJS transport and module for `tidelog/kafka`. Copy this file into your application.
 * Each `@EventPattern` names a topic. `@Payload()` is the record's value, or null for a tombstone, and `@Ctx()` is its `Delivery`.
 */
import {
  BadRequestException,
  Catch,
  type DynamicModule,
  Inject,
  Logger,
  Module,
  type OnApplicationShutdown,
} from '@nestjs/common'
import { type CustomTransportStrategy, Server, Transport } from '@nestjs/microservices'
import { lastValueFrom, throwError } from 'rxjs'
import {
  type ConnectOptions,
  type ConsumeOptions,
  type Consumer,
  connect,
  type Delivery,
  type ErrorListener,
  InvalidRecordError,
  type Kafka,
} from 'tidelog/kafka'

/** Injects the application's one client: `@Inject(KAFKA) kafka: Kafka`. */
export const KAFKA = Symbol('KAFKA')

const logger = new Logger('Kafka')
const onError: ErrorListener = (error, record) =>
  logger.error(record ? `${record.topic}-${record.partition} at ${record.offset}: ${error.message}` : error.message)

@Module({})
export class KafkaModule implements OnApplicationShutdown {
  @Inject(KAFKA) private readonly kafka!: Kafka

  static forRoot(brokers: string | string[], options: ConnectOptions = {}): DynamicModule {
    const client = { provide: KAFKA, useFactory: () => connect(brokers, { onError, ...options }) }
    return { module: KafkaModule, global: true, providers: [client], exports: [KAFKA] }
  }

  /** Nest stops the handlers after `onModuleDestroy`, and before this hook. So close your database in this hook too. */
  onApplicationShutdown(): Promise<void> {
    return this.kafka.close()
  }
}

/** The `strategy` of a microservice. A record is committed when its handlers have finished, and retried if one throws. */
export class KafkaServer extends Server implements CustomTransportStrategy {
  override transportId = Transport.KAFKA
  private consumer: Consumer | undefined

  constructor(
    private readonly kafka: Kafka,
    private readonly options: ConsumeOptions,
  ) {
    super()
  }

  listen(callback: () => void): void {
    const topics = Array.from(this.messageHandlers, ([name, { isEventHandler }]) => {
      if (isEventHandler) return this.kafka.topic(name)
      throw new Error(`This transport sends no replies. Use @EventPattern for ${name}, or name another transport.`)
    })
    this.consumer = this.kafka.consume(topics, record => this.deliver(record), this.options)
    // Otherwise the application would stay up without a consumer. The exit code makes its supervisor start it again.
    this.consumer.done.catch(error => {
      logger.fatal(`The consumer has stopped: ${error.message}`)
      process.exit(1)
    })
    callback()
  }

  async close(): Promise<void> {
    await this.consumer?.stop()
  }

  /** Gives the `Consumer`, whose `status` serves a health check. */
  unwrap<T>(): T {
    return this.consumer as T
  }

  on(): never {
    throw new Error('This transport has no events. Use the options onAssigned, onRevoked and onError.')
  }

  /** Nest's own `handleEvent` does not wait for an observable, and a handler's failure arrives as one. */
  private async deliver(record: Delivery): Promise<void> {
    const result = this.messageHandlers.get(record.topic)!(record.value, record)
    await lastValueFrom(this.transformToObservable(result), { defaultValue: undefined })
  }
}

/** Gives the consumer a handler's own error. Nest would replace it, and an `InvalidRecordError` would then be retried. */
@Catch()
export class KafkaFilter {
  catch(error: unknown) {
    if (!(error instanceof BadRequestException)) return throwError(() => error)
    // Nest's pipes, such as ValidationPipe, refuse a payload with this error. No retry can help.
    return throwError(() => new InvalidRecordError(JSON.stringify(error.getResponse()), { cause: error }))
  }
}
