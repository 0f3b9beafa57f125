import { type DynamicModule, Module } from '@nestjs/common'
import { ClientsModule } from '@nestjs/microservices'
import { KafkaClient, KafkaModule } from 'tidelog-nestjs/kafka'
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
      KafkaModule.forRoot({ client, consumer }),
      ClientsModule.register([{ name: 'KAFKA', customClass: KafkaClient, options: { client } }]),
      QueueModule.forRoot({ url }),
      QueueModule.registerQueue({ name: 'receipts', attempts: 10 }),
    ],
  }
}
