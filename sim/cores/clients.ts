/**
 * All clients of a simulation run: producers, readers and a trimmer. They are drawn from the `ClientGateway`'s random
 * generator, so a seed determines the workload. They run through all faults until `stop`, and `readEverything` is the
 * final step.
 */
import type { ClientGateway } from './client-gateway.ts'
import { drain } from './drain.ts'
import type { History } from './history.ts'
import { drawStyle, Producer, type ProducerStyle, steadyStyle } from './producer.ts'
import { drawReaderStyle, drawSamplerStyle, Reader } from './reader.ts'
import { Trimmer, trim } from './trimmer.ts'
import { type Tally, Workload } from './workload.ts'

export interface ClientOptions {
  /**
   * The number of producers in addition to one steady producer per partition, which uses acks=all and keeps retrying.
   */
  readonly producers: number
  /** The number of tailing readers in addition to one per partition. */
  readonly followers: number
  readonly samplers: number
  /** Mean time between batches of a producer. */
  readonly producerPauseMs: number
  /** Mean time between reads of a reader that has caught up. */
  readonly readerPauseMs: number
  /** Mean time between trims; null for none. */
  readonly trimPauseMs: number | null
}

export const defaultClients: ClientOptions = {
  producers: 2,
  followers: 1,
  samplers: 1,
  producerPauseMs: 60,
  readerPauseMs: 150,
  trimPauseMs: 20_000,
}

export interface Clients {
  readonly history: History
  /** Stops sending new requests. Those in flight may still be executed and get responses. */
  stop(): void
  /** True if no client is waiting for a response. */
  readonly isQuiet: boolean
  /** The number of acknowledged records, with any `acks` setting. */
  readonly acknowledgedCount: number
  /** When the partition last acknowledged a record with acks=all. */
  lastAcknowledgedAtMs(partition: number): number
  readonly tallies: Readonly<Record<Tally, number>>
  /** Starts an additional producer. */
  addProducer(partition: number, style: ProducerStyle): void
  /** Requests a higher log start offset. `onDone` is called once that is confirmed. */
  trim(partition: number, offset: number, onDone: () => void): void
  /**
   * Reads all partitions at all nodes to their ends. Call it only when the clients are quiet and no request is in
   * flight.
   */
  readEverything(onDone: () => void): void
}

export function startClients(
  gateway: ClientGateway,
  history: History,
  options: ClientOptions = defaultClients,
): Clients {
  const workload = new Workload(gateway, history)
  for (let partition = 0; partition < gateway.partitions; partition++) startSteady(workload, partition, options)
  startOthers(workload, options)
  return {
    history,
    stop: () => {
      workload.isStopping = true
    },
    get isQuiet() {
      return workload.waiting === 0
    },
    get acknowledgedCount() {
      return workload.acknowledgedRecords
    },
    lastAcknowledgedAtMs: partition => workload.seenOf(partition).lastAcknowledgedAtMs,
    tallies: workload.tallies,
    addProducer: (partition, style) => {
      new Producer(workload, workload.prng.fork(), partition, style)
    },
    trim: (partition, offset, onDone) => trim(workload, partition, offset, onDone),
    readEverything: onDone => drain(workload, onDone),
  }
}

/** Starts one producer and one reader for a partition, so that every partition is written and read in every run. */
function startSteady(workload: Workload, partition: number, { producerPauseMs, readerPauseMs }: ClientOptions): void {
  const producerPrng = workload.prng.fork()
  new Producer(workload, producerPrng, partition, steadyStyle(producerPrng, producerPauseMs))
  const readerPrng = workload.prng.fork()
  new Reader(workload, readerPrng, partition, drawReaderStyle(readerPrng, readerPauseMs))
}

function startOthers(workload: Workload, options: ClientOptions): void {
  const { partitions } = workload.gateway
  for (let i = 0; i < options.producers; i++) {
    const prng = workload.prng.fork()
    new Producer(workload, prng, prng.between(0, partitions), drawStyle(prng, options.producerPauseMs))
  }
  for (let i = 0; i < options.followers; i++) {
    const prng = workload.prng.fork()
    new Reader(workload, prng, prng.between(0, partitions), drawReaderStyle(prng, options.readerPauseMs))
  }
  for (let i = 0; i < options.samplers; i++) {
    const prng = workload.prng.fork()
    new Reader(workload, prng, 0, drawSamplerStyle(prng, options.readerPauseMs))
  }
  if (options.trimPauseMs !== null) new Trimmer(workload, workload.prng.fork(), options.trimPauseMs)
}
