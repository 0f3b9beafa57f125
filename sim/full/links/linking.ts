/**
 * The clients and checks of a link into the simulated cluster: a source that keeps writing, two copiers that compete,
 * the command that promotes, and a local producer with an id that the source uses too.
 */
import { flattenRope, ropeOf } from '../../../src/base/rope.ts'
import type { Clock } from '../../../src/io/clock.ts'
import { Copier } from '../../../src/link/copier.ts'
import { catchUp, PromotionError, promote } from '../../../src/link/promotion.ts'
import { type BrokerAddress, type Connection, RemoteCluster } from '../../../src/link/remote-cluster.ts'
import type { Config } from '../../../src/link/source-configs.ts'
import {
  ModelSource,
  type SourceGroup,
  type SourceLog,
  sourceAddress,
  sourceEpochs,
  withoutEpoch,
} from '../../../src/link/testing/model-source.ts'
import { endOf } from '../../../src/log/segments/scan.ts'
import { isFiller, splitBatches } from '../../../src/services/links/copied-batches.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { readMarker, transactionPart } from '../../../src/wire/control-batch.ts'
import { readBatchHeader, type StoredBatch } from '../../../src/wire/record-batch.ts'
import { groupKeys, KafkaClient, orNull } from '../kafka-client.ts'
import type { NodesRun } from '../run.ts'

const topic = 'linked'
const groupId = 'billing'
const localProducerId = 1
const limitMs = 90_000
const unused = (): never => {
  throw new Error('the source has no messages of the old formats')
}
const codecs = { compress: unused, decompress: unused, crc32: unused }

/** A process of the command line. Once it is killed, it sends nothing and none of its timers fires. */
interface Command {
  readonly clock: Clock
  readonly target: RemoteCluster
  readonly copier: Copier
  kill(): void
}

export class Linking {
  readonly source: ModelSource
  /** False while a fault may have left a node with an old view. */
  isWhole = true
  readonly #run: NodesRun
  readonly #client: KafkaClient
  readonly #configs: readonly Config[]
  readonly #logs: readonly SourceLog[]
  readonly #group: SourceGroup
  readonly #copiers: (Command | null)[] = [null, null]
  /** The offset of each acknowledged batch of the local producer, which writes to partition 0. */
  readonly #acknowledged: number[] = []
  /** The highest offsets of the group that the cluster has returned. */
  readonly #committed: number[]
  /** Where the source's logs began before any trim. */
  readonly #starts: readonly number[]
  #isRewound = false
  #isSourceWritten = true
  #isOver = false

  constructor(run: NodesRun, configs: Readonly<Record<string, string>>, sourceConfigs: Record<string, string> = {}) {
    this.#run = run
    this.#client = new KafkaClient(run)
    this.#configs = Object.entries(configs).map(([name, value]) => ({ name, value }))
    this.source = new ModelSource(run.scheduler.clock(() => true))
    this.source.latencyMs = run.prng.pick([1, 75])
    this.#logs = this.source.create(topic, 2, sourceConfigs)
    for (const log of this.#logs) log.start = log.end = run.prng.pick([0, 0, 1000, 2 ** 32 + 5])
    this.#starts = this.#logs.map(({ start }) => start)
    this.#committed = this.#logs.map(() => -1)
    this.#group = { state: 'Stable', offsets: { [topic]: this.#logs.map(({ start }) => start) } }
    this.source.groups.set(groupId, this.#group)
  }

  get state(): string | undefined {
    return this.#run.metadata?.topicNamed(topic)?.configs.get('tidelog.link.state')
  }

  async begin(): Promise<void> {
    const run = this.#run
    for (const [index, log] of this.#logs.entries()) run.spawn(() => this.#writeSource(log, index))
    for (const which of [0, 1]) this.restartCopier(which)
    if (!(await run.until(() => this.state !== undefined, limitMs))) run.broken('no start', 'no topic is linked')
    run.spawn(() => this.#produceLocally())
    run.spawn(async () => {
      for (; !this.#isOver; await run.sleep(150)) await this.#checkGroup()
    })
  }

  restartCopier(which: number): void {
    this.#copiers[which]?.kill()
    const command = this.#command(true)
    this.#copiers[which] = command
    this.#run.count('links: copiers started')
    this.#run.spawn(async () => {
      const end = await command.copier.run()
      command.kill()
      if (end === 'stopped') this.#run.broken('link stopped', 'a copier has given up')
    })
  }

  killCopiers(): void {
    for (const command of this.#copiers) command?.kill()
  }

  /** While no copier runs, the source deletes records and markers that the copy lacks. */
  async trimUnseen(): Promise<void> {
    this.killCopiers()
    const ends = this.#logs.map(({ end }) => end)
    await this.#run.until(() => this.#logs.every(({ end }, i) => end > (ends[i] as number) + 20), limitMs)
    for (const log of this.#logs) log.start = log.end
    for (const which of [0, 1]) this.restartCopier(which)
  }

  rewindGroup(): void {
    this.#isRewound = true
    this.#group.offsets[topic] = this.#logs.map(({ start }) => start)
  }

  /** A new copier must stop both partitions for the tombstones that it may have missed. */
  async mustStop(): Promise<void> {
    const reasons = new Set<string>()
    const { copier, kill } = this.#command(true, text => /missed tombstones/.test(text) && reasons.add(text))
    await this.#run.complete(copier.run(), limitMs)
    if (reasons.size < this.#logs.length) this.#run.broken('tombstones missed', `${reasons.size} partitions stopped`)
    kill()
    this.#isOver = true
    this.stopClients()
  }

  /** Stops the source's producers in the middle of their transactions, and its consumers. */
  stopClients(): void {
    this.#isSourceWritten = false
    this.#group.state = 'Empty'
  }

  /** Starts `link promote`. */
  promote(isPlanned: boolean): { isDone: boolean; kill(): void } {
    const { clock, target, copier, kill } = this.#command(false)
    const waiting = { clock, timeoutMs: limitMs }
    const promotion = { isDone: false, kill }
    this.#run.spawn(async () => {
      try {
        if (isPlanned) await catchUp(copier, waiting)
        copier.close()
        await promote(target, [topic], waiting)
        promotion.isDone = true
      } catch (error) {
        if (!(error instanceof PromotionError)) throw error
        this.#run.broken('promotion fails', error.message)
      }
    })
    return promotion
  }

  /** Waits for further acknowledgements of the local producer. */
  async mustProduce(): Promise<void> {
    const wanted = this.#acknowledged.length + 3
    if (!(await this.#run.until(() => this.#acknowledged.length >= wanted, limitMs)))
      this.#run.broken('not writable', 'the promoted topic acknowledges nothing')
  }

  async finish(isPlanned: boolean): Promise<void> {
    const run = this.#run
    this.#isOver = true
    this.stopClients()
    const checks = async () => {
      for (const index of this.#logs.keys()) this.#checkLog(index, await this.#read(index), isPlanned)
      while (!(await this.#checkGroup())) await run.sleep(100)
      const ends = run.metadata?.topicNamed(topic)?.configs
      for (const [index, offset] of this.#committed.entries()) {
        const end = Number.parseInt(ends?.get(`tidelog.link.end.${index}`) ?? '0', 10)
        const wanted = this.#group.offsets[topic]?.[index]
        if (offset > end)
          run.broken('offset beyond the copy', `partition ${index}: ${offset}, and the copy ends at ${end}`)
        if (isPlanned && offset !== wanted)
          run.broken('offset not copied', `partition ${index}: ${offset}, not ${wanted}`)
      }
    }
    if ((await run.complete(checks(), limitMs)) === null && !run.isBroken)
      run.broken('unreadable', 'the reads do not end')
  }

  #command(creates: boolean, report = (text: string): unknown => this.#checkReport(text)): Command {
    const run = this.#run
    let isAlive = true
    const clock = run.scheduler.clock(() => isAlive)
    const never = new Promise<never>(() => {})
    const toNode = async ({ host }: BrokerAddress): Promise<Connection> => ({
      ask: (api, version, body) => (isAlive ? this.#client.call(Number(host.slice(5)), api, version, body) : never),
      close: () => {},
    })
    const bootstrap = run.shuffledNodeIds().map(nodeId => ({ host: `node-${nodeId}`, port: 9092 }))
    const target = new RemoteCluster({ name: 'the target', bootstrap, connect: toNode, clock })
    const toSource = async () => this.source.connect(clock)
    const source = new RemoteCluster({ name: 'the source', bootstrap: [sourceAddress], connect: toSource, clock })
    const copier = new Copier({
      source,
      target,
      clock,
      codecs,
      hasTopic: () => true,
      hasGroup: () => true,
      creation: creates ? { replicationFactor: 3, configs: this.#configs } : null,
      intervalMs: run.prng.pick([300, 1000]),
      fetchBytesMax: run.prng.pick([1000, 1 << 20]),
      report,
    })
    const kill = () => {
      isAlive = false
    }
    return { clock, target, copier, kill }
  }

  #checkReport(text: string): void {
    const isTrimmed = this.#logs[0]?.start !== this.#starts[0]
    if (/has stopped:/.test(text) || (!isTrimmed && /deleted offsets/.test(text)))
      this.#run.broken('link stopped', text)
  }

  /** Producer 3 leaves its transaction open for good. */
  async #writeSource(log: SourceLog, index: number): Promise<void> {
    const { prng } = this.#run
    const sequences = [0, 0, 0, 0]
    const offsets = this.#group.offsets[topic] as number[]
    for (; this.#isSourceWritten; await this.#run.sleep(200 * prng.float())) {
      // Compaction has left such gaps.
      if (prng.chance(0.1)) log.end += prng.between(1, 30)
      const producerId = prng.between(1, 4)
      const values = Array.from({ length: prng.between(1, 4) }, (_, i) => `${index}:${log.end + i}`)
      const baseSequence = sequences[producerId] as number
      log.write(values, { producerId, producerEpoch: sourceEpochs.producer, baseSequence, transactional: true })
      sequences[producerId] = baseSequence + values.length
      if (producerId < 3 && prng.chance(0.4)) log.endTransaction(producerId, prng.chance(0.7))
      if (prng.chance(0.02)) log.leaderEpoch++
      if (prng.chance(0.7)) offsets[index] = log.end
    }
  }

  /** Sends each batch until it is acknowledged, and sometimes once more. */
  async #produceLocally(): Promise<void> {
    const run = this.#run
    const producer = { producerId: localProducerId, producerEpoch: run.prng.pick([0, sourceEpochs.producer]) }
    for (let baseSequence = 0; !this.#isOver; await run.sleep(100)) {
      const batch = buildBatch([{ value: 'local' }], {
        ...producer,
        baseSequence,
        baseTimestamp: Math.floor(run.scheduler.wallMs),
      })
      const topicData = [{ name: topic, partitionData: [{ index: 0, records: ropeOf(batch) }] }]
      const request = { transactionalId: null, acks: -1, timeoutMs: 3000, topicData }
      const response = await orNull(this.#client.leader(topic, 0, apis.produce, 9, request))
      const result = response?.responses[0]?.partitionResponses[0]
      const error = this.#client.noting(topic, 0, result?.errorCode)
      if (
        error === 'INVALID_PRODUCER_EPOCH' ||
        error === 'OUT_OF_ORDER_SEQUENCE_NUMBER' ||
        error === 'INVALID_TXN_STATE'
      )
        run.broken('local producer refused', `sequence ${baseSequence}: ${error}`)
      if (error !== 'NONE' || result === undefined) continue
      const first = this.#acknowledged[baseSequence] ?? result.baseOffset
      if (first !== result.baseOffset) run.broken('local batch twice', `at offsets ${first} and ${result.baseOffset}`)
      this.#acknowledged[baseSequence] = first
      if (run.prng.chance(0.7)) baseSequence++
    }
  }

  /** Returns false if the coordinator did not respond. */
  async #checkGroup(): Promise<boolean> {
    const topics = [{ name: topic, partitionIndexes: [...this.#logs.keys()] }]
    const before = [...this.#committed]
    const response = await orNull(
      this.#client.coordinator(groupKeys, groupId, apis.offsetFetch, 7, { groupId, topics }),
    )
    const partitions = response?.errorCode === 0 ? (response.topics[0]?.partitions ?? []) : []
    if (partitions.length === 0 || partitions.some(({ errorCode }) => errorCode !== 0)) return false
    for (const { partitionIndex: index, committedOffset: offset } of partitions) {
      // A coordinator that is cut off may return old offsets, so the cluster must be whole.
      if (offset < (before[index] as number) && this.isWhole && !this.#isRewound)
        this.#run.broken('offset moved back', `partition ${index}: from ${before[index]} to ${offset}`)
      this.#committed[index] = this.#isRewound ? offset : Math.max(offset, this.#committed[index] as number)
    }
    return true
  }

  async #read(partition: number): Promise<StoredBatch[]> {
    const batches: StoredBatch[] = []
    const { start } = this.#logs[partition] as SourceLog
    for (let fetchOffset = this.#starts[partition] as number; ; ) {
      const topics = [{ topic, partitions: [{ partition, fetchOffset, partitionMaxBytes: 1 << 20 }] }]
      const request = { maxWaitMs: 100, minBytes: 1, topics }
      const response = await orNull(this.#client.leader(topic, partition, apis.fetch, 12, request))
      const result = response?.responses[0]?.partitions[0]
      const error = this.#client.noting(topic, partition, result?.errorCode)
      // The source was trimmed before the first copy, or lost before the copy reached its start offset.
      if (error === 'OFFSET_OUT_OF_RANGE' && batches.length === 0) fetchOffset = fetchOffset < start ? start : 0
      if (error !== 'NONE' || result === undefined) await this.#run.sleep(100)
      else if (fetchOffset >= result.highWatermark) return batches
      else {
        for (const batch of splitBatches(result.records ?? ropeOf()).batches) {
          if (!isFiller(batch.header)) batches.push(batch)
          fetchOffset = endOf(batch.header)
        }
      }
    }
  }

  /** The log must be a prefix of the source, then an abort for each open transaction, then the local batches. */
  #checkLog(index: number, all: readonly StoredBatch[], isPlanned: boolean): void {
    const broken = (kind: string, text: string) => this.#run.broken(kind, `partition ${index}: ${text}`)
    const { start, batches: written } = this.#logs[index] as SourceLog
    const trimmed = all.filter(({ header }) => start !== this.#starts[index] && header.baseOffset < start)
    const batches = all.slice(trimmed.length)
    const ofSource = written.filter(batch => readBatchHeader(batch).baseOffset >= start)
    const committed = committedIn(splitBatches(ropeOf(Buffer.concat(written))).batches)
    const wrong = [...committedIn(all)].find(offset => !committed.has(offset))
    if (wrong !== undefined) broken('wrongly committed', `the source did not commit offset ${wrong}`)
    const isCopy = ({ bytes }: StoredBatch, i: number) =>
      i < ofSource.length && withoutEpoch(flattenRope(bytes)) === withoutEpoch(ofSource[i] as Buffer)
    const firstOther = batches.findIndex((batch, i) => !isCopy(batch, i))
    const copied = firstOther < 0 ? batches.length : firstOther
    if (isPlanned && copied < ofSource.length)
      broken('records skipped', `offset ${readBatchHeader(ofSource[copied] as Buffer).baseOffset} is missing`)
    const open = new Set<number>()
    for (const { header, bytes } of all.slice(0, trimmed.length + copied)) {
      if (transactionPart(header, bytes) === 'records') open.add(header.producerId)
      else open.delete(header.producerId)
    }
    this.#run.count('links: batches copied', copied)
    this.#run.count('links: transactions aborted', open.size)
    const local = batches.slice(copied + open.size)
    for (const { header, bytes } of batches.slice(copied, copied + open.size)) {
      if (readMarker(header, bytes)?.isCommit === false) open.delete(header.producerId)
    }
    if (open.size > 0) broken('transaction left open', `producers ${[...open]} have no abort after the copy`)
    for (const [sequence, { header }] of local.entries()) {
      const isLocal = index === 0 && header.attributes === 0 && header.baseSequence === sequence
      if (!isLocal || (this.#acknowledged[sequence] ?? header.baseOffset) !== header.baseOffset)
        broken('wrong batch', `at offset ${header.baseOffset}, after the copy`)
    }
    if (index === 0 && local.length < this.#acknowledged.length) broken('local batch lost', `${local.length} are left`)
  }
}

/** The base offsets of the batches whose producer's next marker is a commit. */
function committedIn(batches: readonly StoredBatch[]): Set<number> {
  const outcomes = new Map<number, boolean>()
  const committed = new Set<number>()
  for (const { header, bytes } of batches.toReversed()) {
    const marker = readMarker(header, bytes)
    if (marker !== null) outcomes.set(header.producerId, marker.isCommit)
    else if (outcomes.get(header.producerId) === true) committed.add(header.baseOffset)
  }
  return committed
}
