import { type DynamicModule, Module } from '@nestjs/common'
import { ClientsModule, Transport } from '@nestjs/microservices'
import { OrdersController } from './orders.controller'
import { OrdersService } from './orders.service'

@Module({ controllers: [OrdersController], providers: [OrdersService] })
class AppModule {}

export function appModule(brokers: string[]): DynamicModule {
  const options = { client: { brokers }, producerOnlyMode: true }
  return {
    module: AppModule,
    imports: [ClientsModule.register([{ name: 'KAFKA', transport: Transport.KAFKA, options }])],
  }
}
