/**
 * A Kafka transport for NestJS, and all of `tidelog/kafka`. See docs/nestjs.md.
 * @module tidelog-nestjs/kafka
 */
export * from '../kafka.ts'
export type { HealthOptions, HealthResult } from './shared/health.ts'
export { KafkaClient, type KafkaClientOptions } from './transport/client.ts'
export { DeliveryContext } from './transport/context.ts'
export { KafkaFilter } from './transport/filter.ts'
export { checkKafka } from './transport/health.ts'
export { KafkaModule } from './transport/kafka-module.ts'
export { KafkaServer, type KafkaServerOptions } from './transport/server.ts'
