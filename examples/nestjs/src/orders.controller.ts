import { Controller, Inject } from '@nestjs/common'
import { EventPattern, MessagePattern } from '@nestjs/microservices'
import { type Order, OrdersService } from './orders.service'

@Controller()
export class OrdersController {
  @Inject(OrdersService) private readonly orders!: OrdersService

  @EventPattern('orders')
  placed(order: Order): Promise<void> {
    return this.orders.invoice(order)
  }

  @MessagePattern('quotes')
  quote({ amount }: Order): { total: number } {
    return { total: this.orders.totalOf(amount) }
  }
}
