import { Inject, Injectable } from '@nestjs/common'
import type { ClientKafka } from '@nestjs/microservices'
import { lastValueFrom } from 'rxjs'

export interface Order {
  customer: string
  amount: number
}

@Injectable()
export class OrdersService {
  @Inject('KAFKA') private readonly kafka!: ClientKafka

  totalOf(amount: number): number {
    const shipping = amount < 50 ? 5 : 0
    return amount + shipping
  }

  async invoice({ customer, amount }: Order): Promise<void> {
    await lastValueFrom(this.kafka.emit('invoices', { key: customer, value: { total: this.totalOf(amount) } }))
  }
}
