import { Controller, Inject, UseFilters } from '@nestjs/common'
import { EventPattern } from '@nestjs/microservices'
import { InvalidRecordError } from 'tidelog/kafka'
import { KafkaFilter } from './kafka'
import { type Order, OrdersService } from './orders.service'

@Controller()
@UseFilters(KafkaFilter)
export class OrdersController {
  @Inject(OrdersService) private readonly orders!: OrdersService

  @EventPattern('orders')
  async placed(order: Order | null): Promise<void> {
    if (order === null) return
    if (!(order.amount > 0)) throw new InvalidRecordError('The order has no amount.')
    await this.orders.invoice(order)
  }
}
