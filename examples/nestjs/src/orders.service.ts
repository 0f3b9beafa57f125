import { Inject, Injectable } from '@nestjs/common'
import { lastValueFrom } from 'rxjs'
import { KafkaClient } from 'tidelog-nestjs/kafka'
import { InjectQueue, type Queue } from 'tidelog-nestjs/queue'

export interface Order {
  id: string
  amount: number
}

@Injectable()
export class OrdersService {
  constructor(
    @Inject('KAFKA') private readonly kafka: KafkaClient,
    @InjectQueue('receipts') private readonly receipts: Queue<Order>,
  ) {}

  totalOf({ amount }: Order): number {
    return amount < 50 ? amount + 5 : amount
  }

  /** Kafka may deliver an order again. Its invoice then has the same key, and the id drops its second receipt. */
  async invoice(order: Order): Promise<void> {
    await lastValueFrom(this.kafka.emit('invoices', { key: order.id, value: { total: this.totalOf(order) } }))
    await this.receipts.add({ id: order.id, value: order })
  }
}
