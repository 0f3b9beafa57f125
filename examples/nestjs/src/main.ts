/** Starts the application. One that also serves HTTP calls `app.connectMicroservice(transport(app.get(KAFKA)))` instead. */
import { NestFactory } from '@nestjs/core'
import type { AsyncMicroserviceOptions } from '@nestjs/microservices'
import { appModule, transport } from './app.module'
import { KAFKA } from './kafka'

async function main() {
  const module = appModule(process.env.KAFKA_BROKERS ?? 'localhost:9092')
  const app = await NestFactory.createMicroservice<AsyncMicroserviceOptions>(module, {
    inject: [KAFKA],
    useFactory: transport,
  })
  // At SIGTERM, the running handlers finish, and the consumer commits and leaves its group.
  app.enableShutdownHooks()
  await app.listen()
}

void main()
