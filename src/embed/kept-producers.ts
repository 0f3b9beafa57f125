/** Carries the transactional ids of connected producers through a reset. A producer whose id is lost fails for good. */
import type { Call } from '../broker/request/intercept.ts'
import type { TransactionCoordinator } from '../coordinator/transactions/coordinator.ts'
import { apis } from '../wire/api-keys.ts'
import { orThrow } from './failure.ts'
import { closingOf } from './gate.ts'

const idsMax = 10_000

export class KeptProducers {
  /** By transactional id, the signal of the connection that used it last. Null if a fault may have closed that. */
  readonly #connections = new Map<string, AbortSignal | null>()

  note({ api, body, connection }: Call): void {
    if (api !== apis.initProducerId && api !== apis.endTxn) return
    const { transactionalId } = body as { transactionalId: string | null }
    if (transactionalId !== null && this.#connections.size < idsMax)
      this.#connections.set(transactionalId, closingOf(connection))
  }

  forgetConnections(): void {
    for (const id of this.#connections.keys()) this.#connections.set(id, null)
  }

  /** Returns a function that gives the ids to the coordinator after the reset. */
  async save(former: TransactionCoordinator): Promise<(next: TransactionCoordinator) => Promise<void>> {
    for (const [id, closing] of this.#connections) if (closing?.aborted) this.#connections.delete(id)
    const saved = await Promise.all(this.#connections.keys().map(async id => [id, await former.stored(id)] as const))
    return async next => {
      for (const [id, stored] of saved) {
        const error = stored === null ? 'NONE' : await next.adopt(id, stored)
        if (error !== 'NONE') orThrow({ error, message: `The transactional id ${id} could not be kept.` })
      }
    }
  }
}
