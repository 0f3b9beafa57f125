import { type Job, Processor, WorkerHost } from 'tidelog-nestjs/queue'
import type { Order } from './orders.service'

@Processor('receipts', { concurrency: 5 })
export class ReceiptsProcessor extends WorkerHost {
  /** Stands for a mail service. A job can run twice, so it takes each order once. */
  readonly sent = new Set<string>()

  async process({ value }: Job<Order>): Promise<void> {
    this.sent.add(value.id)
  }
}
