/** An example service that writes exactly one invoice for each order, even if the service or the broker crashes. */
import { connect } from 'tidelog/kafka'

/**
 * `instance` must differ between processes, and stay the same after a restart, as the name of a StatefulSet's pod does.
 * The new process then aborts the transaction that the old one left open.
 */
export function startInvoicing(broker: string, instance: string) {
  const kafka = connect(broker, { clientId: 'invoicing', transactionalId: instance })
  const orders = kafka.topic('orders', { codec: 'string' })
  const invoices = kafka.topic('invoices', { codec: 'string' })
  const consumer = orders.consumeBatches(
    // Each call is one transaction, which commits the invoices together with the offset of their orders.
    async (records, { tx }) => {
      const written = records.map(({ key, value }) => ({ key, value: value === null ? null : `invoice for ${value}` }))
      await tx.produce(invoices, written)
    },
    { group: 'invoicing', transactional: true },
  )
  return {
    /** Rejects with the code `FENCED` if another process has taken over `instance`. Let this process end then. */
    done: consumer.done,
    stop: () => kafka.close(),
  }
}
