/** What `@Ctx()` gives a handler. */
import { KafkaContext } from '@nestjs/microservices'
import type { Delivery, Transactional } from '../../kafka.ts'

export class DeliveryContext extends KafkaContext {
  readonly #delivery: Delivery<Buffer, Buffer>
  #isPostponed = false

  constructor(delivery: Delivery<Buffer, Buffer>, values: unknown[]) {
    super(values as ConstructorParameters<typeof KafkaContext>[0])
    this.#delivery = delivery
  }

  /** The record as bytes, with `attempt` and `signal`, and with `tx` if the consumer is transactional. */
  getDelivery(): Omit<Delivery<Buffer, Buffer>, 'postpone'> & Partial<Transactional> {
    return this.#delivery
  }

  /** Runs the record again after this time, and uses no attempt. A request gets no reply from this run. */
  postpone(delayMs: number): void {
    this.#delivery.postpone(delayMs)
    this.#isPostponed = true
  }

  get isPostponed(): boolean {
    return this.#isPostponed
  }
}

/** The contexts whose handler's result or error goes to a caller. */
export const requests = new WeakSet<DeliveryContext>()
