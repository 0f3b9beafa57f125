/** An application in a process of its own. Its handlers wait for a line on standard input. */
import { once } from 'node:events'
import { Controller, Global, Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { type AsyncMicroserviceOptions, MessagePattern } from '@nestjs/microservices'
import { KafkaModule, KafkaServer } from 'tidelog-nestjs/kafka'
import { Processor, QueueModule, WorkerHost } from 'tidelog-nestjs/queue'

const [brokers, url] = process.argv.slice(2)

@Injectable()
class Pool {
  isOpen = true

  onModuleDestroy() {
    this.isOpen = false
  }
}

@Module({ providers: [Pool], exports: [Pool] })
class PoolModule {}

/** A handler must keep both the providers of the root module and those of an imported one. */
@Injectable()
class Database {
  #isOpen = true

  constructor(private readonly pool: Pool) {}

  async query(caller: string): Promise<string> {
    console.log(`${caller} began`)
    await once(process.stdin, 'data')
    process.stdin.pause()
    return this.#isOpen && this.pool.isOpen ? 'open' : 'closed'
  }

  onModuleDestroy() {
    this.#isOpen = false
  }
}

@Controller()
class Requests {
  constructor(private readonly database: Database) {}

  @MessagePattern('slow')
  slow() {
    return this.database.query('request')
  }
}

@Processor('slow-jobs')
class Jobs extends WorkerHost {
  constructor(private readonly database: Database) {
    super()
  }

  process() {
    return this.database.query('job')
  }
}

/** Nest 12 destroys what a global module injects last. */
@Global()
@Module({ providers: [{ provide: 'health', inject: [KafkaServer], useFactory: () => ({}) }] })
class HealthModule {}

const consumer = { groupId: 'program', sessionTimeoutMs: 6000 }

@Module({
  imports: [
    PoolModule,
    QueueModule.forRoot({ url }),
    QueueModule.registerQueue({ name: 'slow-jobs', keepResultsMs: 600_000 }),
    KafkaModule.forRoot({ client: { brokers }, consumer }),
    HealthModule,
  ],
  controllers: [Requests],
  providers: [Jobs, Database],
})
class AppModule {}

async function main() {
  const app = await NestFactory.createMicroservice<AsyncMicroserviceOptions>(AppModule, {
    inject: [KafkaServer],
    useFactory: (strategy: KafkaServer) => ({ strategy }),
  })
  app.enableShutdownHooks()
  // It follows Nest's own listener, which has then begun the shutdown.
  process.once('SIGTERM', () => setImmediate(() => console.log('stopping')))
  await app.listen()
  console.log('listening')
}

void main()
