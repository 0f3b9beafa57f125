import { Inject, Injectable } from '@nestjs/common'
import type { Kafka } from 'tidelog/kafka'
import { KAFKA } from './kafka'

export interface Order {
  id: string
  amount: number
}

@Injectable()
export class OrdersService {
  @Inject(KAFKA) private readonly kafka!: Kafka

  /** Kafka may deliver an order again. Its invoice then has the same key, by which readers recognise the repeat. */
  async invoice({ id, amount }: Order): Promise<void> {
    const shipping = amount < 50 ? 5 : 0
    await this.kafka.topic('invoices').produce({ key: id, value: { total: amount + shipping } })
  }
}
