import { Controller, UseFilters } from '@nestjs/common'
import { EventPattern, MessagePattern } from '@nestjs/microservices'
import { InvalidRecordError, KafkaFilter } from 'tidelog-nestjs/kafka'
import { type Order, OrdersService } from './orders.service'

@Controller()
@UseFilters(KafkaFilter)
export class OrdersController {
  constructor(private readonly orders: OrdersService) {}

  @EventPattern('orders')
  async placed(order: Order): Promise<void> {
    if (!(order.amount > 0)) throw new InvalidRecordError('The order has no amount.')
    await this.orders.invoice(order)
  }

  @MessagePattern('quotes')
  quote(order: Order): { total: number } {
    return { total: this.orders.totalOf(order) }
  }
}
