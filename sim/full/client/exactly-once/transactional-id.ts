/**
 * The processes that share one transactional id. A supervisor restarts the newest, and older ones may live on. The
 * requests that brokers handle show whether a process fences another, and whether a fence has a cause.
 */

import type { Rope } from '../../../../src/base/rope.ts'
import type { ConnectOptions } from '../../../../src/clients/kafka/api/types.ts'
import { apis } from '../../../../src/wire/api-keys.ts'
import { decodeRequest } from '../../../../src/wire/exchange.ts'
import { peekRequest } from '../../../../src/wire/headers.ts'
import { type ClientNetwork, type Connection, decoded, type Exchange } from '../network.ts'
import { ClientProcess } from '../process.ts'
import { closeMs } from '../programs.ts'

interface Incarnation {
  readonly process: ClientProcess
  /** When a request first showed that the process has an epoch. */
  hasEpochSinceMs: number
  /** When its transaction began. Null if a coordinator has confirmed the end. */
  openSinceMs: number | null
  /** Why a coordinator may fence it. */
  cause: string | null
}

/** Starts the program, which calls `onFenced` when it gets that error. */
export type Program = (process: ClientProcess, onFenced: () => void) => void

const adds: readonly number[] = [apis.addPartitionsToTxn.key, apis.addOffsetsToTxn.key]
/** A broker's clock may differ from the true time by this much. */
const slackMs = 200

export class TransactionalId {
  readonly name: string
  readonly #network: ClientNetwork
  readonly #program: Program
  readonly #timeoutMs: number
  readonly #incarnations: Incarnation[] = []
  readonly #firstRequests = new WeakSet<Rope>()
  /** The highest epoch that a coordinator has given out, and to whom. */
  #holder: { readonly incarnation: Incarnation; readonly epoch: number } | null = null

  constructor(network: ClientNetwork, name: string, program: Program) {
    this.name = name
    this.#network = network
    this.#program = program
    // The longer timeout outlasts the recovery, so a successor must end what a crash has left open.
    this.#timeoutMs = network.prng.pick([4000, 60_000])
    network.arrivalListeners.push((connection, request) => this.#onArrival(connection, request))
    network.exchangeListeners.push(exchange => this.#onExchange(exchange))
    this.start()
  }

  get newest(): ClientProcess {
    return (this.#incarnations.at(-1) as Incarnation).process
  }

  get processes(): ClientProcess[] {
    return this.#incarnations.map(({ process }) => process).filter(({ state }) => state !== 'ended')
  }

  /** Starts a process, whether or not its predecessor has ended. */
  start(): void {
    const options: ConnectOptions = {
      transactionalId: this.name,
      transactionTimeoutMs: this.#timeoutMs,
      // With the shorter one, a single lost response makes the outcome of a commit unknown.
      timeoutMs: this.#network.prng.pick([1000, 20_000]),
    }
    const process = new ClientProcess(this.#network, `${this.name}.${this.#incarnations.length + 1}`, options)
    const incarnation: Incarnation = {
      process,
      hasEpochSinceMs: Number.POSITIVE_INFINITY,
      openSinceMs: null,
      cause: null,
    }
    for (const older of this.#incarnations) older.cause = 'a successor'
    this.#incarnations.push(incarnation)
    this.#program(process, () => this.#network.cluster.spawn(() => this.#onFenced(incarnation)))
  }

  async #onFenced(incarnation: Incarnation): Promise<void> {
    const { process } = incarnation
    if (process.state !== 'running') return
    this.#noteEnd(incarnation)
    if (incarnation.cause === null)
      process.broken('fenced without cause', 'it has no rival, and no transaction has timed out')
    this.#network.cluster.count(`client: fenced by ${incarnation.cause}`)
    await process.close(closeMs)
    if (process === this.newest) this.start()
  }

  #noteEnd(incarnation: Incarnation): void {
    const { nowMs } = this.#network.cluster.scheduler
    if (nowMs - (incarnation.openSinceMs ?? nowMs) > this.#timeoutMs - slackMs) incarnation.cause ??= 'a timeout'
    incarnation.openSinceMs = null
  }

  #incarnationOf({ owner }: Connection): Incarnation | undefined {
    return this.#incarnations.find(({ process }) => process.name === owner)
  }

  #onArrival(connection: Connection, request: Rope): void {
    const { nowMs } = this.#network.cluster.scheduler
    const { apiKey, apiVersion } = peekRequest(request)
    const incarnation = this.#incarnationOf(connection)
    if (incarnation === undefined) return
    if (adds.includes(apiKey)) {
      incarnation.hasEpochSinceMs = Math.min(incarnation.hasEpochSinceMs, nowMs)
      incarnation.openSinceMs ??= nowMs
    }
    if (apiKey !== apis.initProducerId.key) return
    const { producerId } = decodeRequest(apis.initProducerId, apiVersion, request).body
    if (producerId >= 0 || (connection.closedAtMs ?? nowMs) > incarnation.hasEpochSinceMs) return
    // As on Kafka, a process's first request for an epoch fences all others, however late it arrives.
    this.#firstRequests.add(request)
    for (const one of this.#incarnations)
      if (one !== incarnation || connection.closedAtMs !== null) one.cause ??= 'a late first request'
  }

  #onExchange(exchange: Exchange): void {
    const incarnation = this.#incarnationOf(exchange.connection)
    if (incarnation === undefined) return
    if (decoded(apis.endTxn, exchange)?.response.errorCode === 0 && exchange.connection.closedAtMs === null)
      this.#noteEnd(incarnation)
    const given = decoded(apis.initProducerId, exchange)?.response
    const holder = this.#holder
    if (given?.errorCode !== 0 || given.producerEpoch <= (holder?.epoch ?? -1)) return
    const epoch = given.producerEpoch
    this.#network.cluster.count('client: epochs taken')
    if (
      !this.#firstRequests.has(exchange.request) &&
      holder !== null &&
      this.#incarnations.indexOf(holder.incarnation) > this.#incarnations.indexOf(incarnation)
    )
      incarnation.process.broken(
        'zombie takes its id back',
        `it gets epoch ${epoch} after ${holder.incarnation.process.name}`,
      )
    this.#holder = { incarnation, epoch }
  }
}
