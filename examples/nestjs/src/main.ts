/** Starts the application. One that also serves HTTP calls `app.connectMicroservice({ strategy: app.get(KafkaServer) })`. */
import { NestFactory } from '@nestjs/core'
import type { AsyncMicroserviceOptions } from '@nestjs/microservices'
import { KafkaServer } from 'tidelog-nestjs/kafka'
import { appModule } from './app.module'

async function main() {
  const { KAFKA_BROKERS = 'localhost:9092', QUEUE_URL = 'http://localhost:8080' } = process.env
  const app = await NestFactory.createMicroservice<AsyncMicroserviceOptions>(appModule(KAFKA_BROKERS, QUEUE_URL), {
    inject: [KafkaServer],
    useFactory: (strategy: KafkaServer) => ({ strategy }),
  })
  // At SIGTERM, the running handlers and jobs finish, and the consumer commits and leaves its group.
  app.enableShutdownHooks()
  await app.listen()
}

void main()
