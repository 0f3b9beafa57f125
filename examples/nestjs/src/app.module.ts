import { type DynamicModule, Module } from '@nestjs/common'
import type { Kafka } from 'tidelog/kafka'
import { KafkaModule, KafkaServer } from './kafka'
import { OrdersController } from './orders.controller'
import { OrdersService } from './orders.service'

@Module({ controllers: [OrdersController], providers: [OrdersService] })
class AppModule {}

export function appModule(brokers: string): DynamicModule {
  return { module: AppModule, imports: [KafkaModule.forRoot(brokers, { clientId: 'shop' })] }
}

export function transport(kafka: Kafka) {
  return { strategy: new KafkaServer(kafka, { group: 'shop', deadLetters: 'orders.dead' }) }
}
