import { type DynamicModule, Module } from '@nestjs/common'
import { ClientsModule } from '@nestjs/microservices'
import { KafkaClient, KafkaServer } from 'tidelog-nestjs/kafka'
import { QueueModule } from 'tidelog-nestjs/queue'
import { OrdersController } from './orders.controller'
import { OrdersService } from './orders.service'
import { ReceiptsProcessor } from './receipts.processor'

@Module({ controllers: [OrdersController], providers: [OrdersService, ReceiptsProcessor] })
class AppModule {}

export function appModule(brokers: string, url: string): DynamicModule {
  const client = { brokers, clientId: 'shop' }
  // Its group is shop-server.
  const consumer = { groupId: 'shop', deadLetters: 'orders.dead' }
  return {
    module: AppModule,
    imports: [
      ClientsModule.register([{ name: 'KAFKA', customClass: KafkaClient, options: { client } }]),
      QueueModule.forRoot({ url }),
      QueueModule.registerQueue({ name: 'receipts', attempts: 10 }),
    ],
    providers: [{ provide: KafkaServer, useFactory: () => new KafkaServer({ client, consumer }) }],
  }
}
