/** One transactional producer that is asked step by step; how its client does each is the subclass's matter. */
import type { Fields, Ok } from '../harness/protocol.ts'
import { CodedError } from './serve.ts'

/** The transaction timeout. A transaction may stay open while a broker restarts. */
export const steppedMs = 60_000

interface OpenTransaction {
  commit(): Promise<unknown>
  abort(): Promise<unknown>
}

export abstract class StepwiseTransactions<Options, Producer, Transaction extends OpenTransaction> {
  #producer: Producer | null = null
  #transaction: Transaction | null = null

  protected abstract open(options: Options, transactionalId: string): Promise<Producer>
  protected abstract begin(producer: Producer): Promise<Transaction>
  protected abstract send(transaction: Transaction, asked: Fields<'writeInTransaction'>): Promise<unknown>
  protected abstract shut(producer: Producer): Promise<unknown>

  async init(options: Options, { transactionalId }: Fields<'initTransactions'>): Promise<Ok<'initTransactions'>> {
    await this.close()
    this.#producer = await this.open(options, transactionalId)
    // It gets its producer id with the first transaction, and fences no earlier.
    this.#transaction = await this.begin(this.#producer)
    return {}
  }

  async write(asked: Fields<'writeInTransaction'>): Promise<Ok<'writeInTransaction'>> {
    if (this.#producer === null) throw new CodedError('CLIENT', 'there is no transactional producer')
    this.#transaction ??= await this.begin(this.#producer)
    await this.send(this.#transaction, asked)
    return {}
  }

  async end({ commit }: Fields<'endTransaction'>): Promise<Ok<'endTransaction'>> {
    const transaction = this.#transaction
    if (transaction === null) throw new CodedError('CLIENT', 'no transaction is open')
    await (commit ? transaction.commit() : transaction.abort())
    // Where that fails, it can be asked again.
    this.#transaction = null
    return {}
  }

  async close(): Promise<void> {
    const producer = this.#producer
    this.#producer = null
    this.#transaction = null
    if (producer !== null) await this.shut(producer).catch(() => undefined)
  }
}
