/**
 * Checks transactions against the producers' requests and responses, and against what `read_committed` consumers saw.
 * It knows no broker internals. `oracle.test.ts` has a history that triggers each anomaly.
 *
 * Every value is written once and identifies its writer. A transaction is certainly not committed until its producer
 * requests the commit, and certainly committed once that is acknowledged. In between, either outcome is allowed, but it
 * must be the same for all of the transaction's records.
 */
import { invariant } from '../../src/base/invariant.ts'

export const transactionAnomalies = [
  'aborted read',
  'read before its commit',
  'torn transaction',
  'lost write',
  'written twice',
  'invented',
  'last stable offset went back',
  'hanging transaction',
  'offsets without their records',
  'records without their offsets',
  'consumed twice',
] as const
export type TransactionAnomaly = (typeof transactionAnomalies)[number]

export interface Placed {
  readonly offset: number
  readonly value: string
}

/**
 * The input record from which an output record was made. A group member reads it, and commits the following offset in
 * the same transaction.
 */
export interface Source {
  readonly group: string
  readonly partition: string
  readonly offset: number
}

interface Written {
  readonly partition: string
  readonly source: Source | null
  isAcknowledged: boolean
}

interface Transaction {
  readonly written: Map<string, Written>
  commit: 'not asked' | 'asked' | 'acknowledged'
  /** Whether the producer will never request the commit. */
  isOver: boolean
}

export class TransactionOracle {
  readonly #report: (kind: TransactionAnomaly, text: string) => void
  readonly #transactions: Transaction[] = []
  readonly #owners = new Map<string, number>()
  readonly #stable = new Map<string, number>()
  readonly #read = new Map<string, readonly Placed[]>()
  readonly #positions: Source[] = []

  constructor(report: (kind: TransactionAnomaly, text: string) => void) {
    this.#report = report
  }

  /** Starts a transaction and returns its number. */
  begins(): number {
    return this.#transactions.push({ written: new Map(), commit: 'not asked', isOver: false }) - 1
  }

  /** Notes that a value is being sent, so that it may be in the log from now on. */
  writes(transaction: number, partition: string, value: string, source: Source | null = null): void {
    this.#of(transaction).written.set(value, { partition, source, isAcknowledged: false })
    this.#owners.set(value, transaction)
  }

  wrote(transaction: number, value: string): void {
    const written = this.#of(transaction).written.get(value)
    invariant(written !== undefined, 'what is acknowledged was asked for')
    written.isAcknowledged = true
  }

  commits(transaction: number): void {
    const asked = this.#of(transaction)
    invariant(!asked.isOver, 'a transaction ends once')
    asked.commit = 'asked'
  }

  committed(transaction: number): void {
    this.#of(transaction).commit = 'acknowledged'
  }

  /** Notes that the producer aborts the transaction, or was replaced by another producer. */
  over(transaction: number): void {
    this.#of(transaction).isOver = true
  }

  /**
   * The highest last stable offset reported so far, by partition. Responses to later requests must not report a lower
   * one.
   */
  get told(): ReadonlyMap<string, number> {
    return new Map(this.#stable)
  }

  /** Checks a last stable offset from a response. `told` is what was known when the request was sent. */
  stable(partition: string, offset: number, told: ReadonlyMap<string, number> = this.#stable): void {
    const before = told.get(partition) ?? 0
    if (offset < before) this.#report('last stable offset went back', `of ${partition}, from ${before} to ${offset}`)
    this.#stable.set(partition, Math.max(this.#stable.get(partition) ?? 0, offset))
  }

  /** Checks records that a `read_committed` consumer received. */
  read(partition: string, found: readonly Placed[]): void {
    for (const { offset, value } of found) {
      const owner = this.#owners.get(value)
      const transaction = owner === undefined ? undefined : this.#transactions[owner]
      if (transaction?.written.get(value)?.partition !== partition) {
        this.#report('invented', `${value} at ${offset} of ${partition}`)
      } else if (transaction.commit === 'not asked') {
        const kind = transaction.isOver ? 'aborted read' : 'read before its commit'
        this.#report(kind, `${value} at ${offset} of ${partition}`)
      }
    }
  }

  /** Takes a partition's complete `read_committed` contents, once no transaction is open. */
  readAll(partition: string, found: readonly Placed[], stable: number, end: number): void {
    this.read(partition, found)
    this.stable(partition, stable)
    if (stable < end) this.#report('hanging transaction', `${partition} is stable up to ${stable} of ${end}`)
    this.#read.set(partition, found)
  }

  /** Takes a group's final committed offset, once no transaction is open. */
  goesOn(position: Source): void {
    this.#positions.push(position)
  }

  /** Runs the final checks. Call it after all partitions were read and all groups' offsets fetched. */
  end(): void {
    const places = new Map<string, number>()
    for (const found of this.#read.values()) {
      for (const { value } of found) {
        const times = (places.get(value) ?? 0) + 1
        places.set(value, times)
        if (times === 2) this.#report('written twice', value)
      }
    }
    for (const [number, transaction] of this.#transactions.entries()) this.#checkWhole(number, transaction, places)
    for (const position of this.#positions) this.#checkConsumed(position, places)
    this.#read.clear()
    this.#positions.length = 0
  }

  #checkWhole(number: number, { written, commit }: Transaction, places: ReadonlyMap<string, number>): void {
    const isThere = [...written.keys()].some(value => places.has(value))
    if (!isThere && commit !== 'acknowledged') return
    const lost = [...written].filter(([value, { isAcknowledged }]) => isAcknowledged && !places.has(value))
    if (lost.length === 0) return
    const [[value, { partition }]] = lost as [[string, Written]]
    const what = `${lost.length} of ${written.size} records of transaction ${number} are missing, such as ${value} of ${partition}`
    this.#report(isThere ? 'torn transaction' : 'lost write', what)
  }

  /**
   * Checks exactly-once processing: each input record below the committed offset has exactly one committed output
   * record, and later ones have none.
   */
  #checkConsumed({ group, partition, offset: end }: Source, places: ReadonlyMap<string, number>): void {
    const made = new Map<number, string>()
    for (const { written } of this.#transactions) {
      for (const [value, { source }] of written) {
        if (source?.group !== group || source.partition !== partition || !places.has(value)) continue
        const other = made.get(source.offset)
        const of = `offset ${source.offset} of ${partition}, by ${group}`
        if (other !== undefined) this.#report('consumed twice', `${of}: ${other} and ${value}`)
        if (source.offset >= end)
          this.#report('records without their offsets', `${of}, which goes on at ${end}: ${value}`)
        made.set(source.offset, value)
      }
    }
    for (const { offset } of this.#read.get(partition) ?? []) {
      if (offset < end && !made.has(offset)) {
        this.#report(
          'offsets without their records',
          `offset ${offset} of ${partition}, by ${group}, which goes on at ${end}`,
        )
      }
    }
  }

  #of(transaction: number): Transaction {
    const found = this.#transactions[transaction]
    invariant(found !== undefined, 'a transaction begins before anything else')
    return found
  }
}
