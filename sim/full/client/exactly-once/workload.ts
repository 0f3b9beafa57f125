/**
 * Writers make transactions, and a group of transactional consumers copies what they commit. After the faults, all input
 * must be processed within a time limit. Then the programs close, and the oracle reads the logs.
 */
import { apis } from '../../../../src/wire/api-keys.ts'
import { groupKeys, KafkaClient, orNull } from '../../kafka-client.ts'
import { topicName } from '../../run.ts'
import { deadLetterTopic } from '../group.ts'
import { type Logs, logsOf, partitionName, readLogs } from '../logs.ts'
import type { ClientProcess } from '../process.ts'
import { refusingConfigs } from '../producer.ts'
import { closeMs, healedLimitMs, Programs } from '../programs.ts'
import { CommittedEpochs } from './committed-epochs.ts'
import { checkProcessed, checkTransactions, type Processed, unprocessed } from './oracle.ts'
import { outputTopic, Processors, processorGroup } from './processor.ts'
import { type Program, TransactionalId } from './transactional-id.ts'
import { sideTopic, Writers } from './writer.ts'

const topics = [topicName, sideTopic, outputTopic, deadLetterTopic]
/** A backlog extends the recovery, because each input may need a transaction of its own. */
const perInputMs = 200
/** The time for the markers after the last close. No transaction times out that soon. */
const markersMs = 3000

const valuesOf = (logs: Logs, topic: string) =>
  logsOf(logs, topic).flatMap(([, records]) => records.map(({ value }) => value))
const processedOf = (logs: Logs): Processed => ({
  inputs: valuesOf(logs, topicName),
  outputs: valuesOf(logs, outputTopic),
  deadLetters: valuesOf(logs, deadLetterTopic),
})

export class ExactlyOnceWorkload extends Programs {
  readonly busyApis = [
    ...[apis.endTxn, apis.endTxn, apis.endTxn, apis.produce, apis.initProducerId],
    ...[apis.addPartitionsToTxn, apis.addOffsetsToTxn, apis.txnOffsetCommit],
  ]
  readonly ids: TransactionalId[] = []
  readonly #epochs = new CommittedEpochs(this.network)
  readonly #writers = new Writers(this.run)
  readonly #processors = new Processors(this.network)

  get processes(): ClientProcess[] {
    // Faults need a process to pick, even while all have ended.
    return this.ids.flatMap(({ processes, newest }) => (processes.length > 0 ? processes : [newest]))
  }

  async begin(): Promise<void> {
    const { run } = this
    const configs = { ...refusingConfigs, 'min.insync.replicas': '2' }
    // A rotating writer raises the leader epoch, so that a handler's batch may span several.
    const rotation = { 'tidelog.segment.records': '10', 'tidelog.segment.writer': 'rotate' }
    await run.createTopic(topicName, run.partitions, { ...configs, ...(run.prng.chance(0.5) ? rotation : {}) })
    await run.createTopic(sideTopic, 2, configs)
    await run.createTopic(outputTopic, 2, { 'min.insync.replicas': '2' })
    await run.createTopic(deadLetterTopic, 1, { 'min.insync.replicas': String(run.prng.pick([2, 3])) })
    if (run.isBroken) return
    this.#addIds('writer', run.prng.between(1, 3), (...given) => this.#writers.start(...given))
    this.#addIds('processor', run.prng.between(1, 4), (...given) => this.#processors.start(...given))
  }

  async finish(): Promise<void> {
    const { run } = this
    const writers = this.ids.filter(({ name }) => name.startsWith('writer'))
    const sinceMs = run.scheduler.nowMs
    this.#processors.hasSlowHandlers = false
    await this.mustCatchUp('stuck producer', () => {
      const stuck = writers.find(({ newest }) => (this.#writers.committedMs.get(newest) ?? 0) < sinceMs)
      return stuck === undefined ? null : `${stuck.newest.name} commits no transaction`
    })
    await this.#close(writers)
    await this.#mustProcess()
    await this.#close(this.ids)
    if (!(await run.poll(() => this.#unstable.length === 0, 100, markersMs)) && !run.isBroken)
      return run.broken('open transaction', `in ${this.#unstable}, after all programs have closed`)
    const logs = await this.#readStable()
    if (logs === null) return
    const broken = (kind: string, text: string) => run.broken(kind, text)
    const processed = processedOf(logs)
    checkTransactions(this.#writers.attempted, [...processed.inputs, ...valuesOf(logs, sideTopic)], broken)
    checkProcessed(processed, this.#processors.failed, broken)
    run.count('client: outputs', processed.outputs.length)
    run.count('client: dead letters', processed.deadLetters.length)
    await this.mustEnd('the offsets are fetched', this.#checkOffsets(logs))
    await this.mustEnd('the epochs are looked up', this.#epochs.check())
  }

  /** The partitions whose leaders know of an open transaction. */
  get #unstable(): string[] {
    return this.run.engines.flatMap(engine =>
      topics.flatMap(topic =>
        (engine.topicByName(topic)?.partitions ?? [])
          .filter(one => one.leader === engine.nodeId && one.lastStableOffset !== one.highWatermark)
          .map(one => partitionName({ topic, partition: one.index })),
      ),
    )
  }

  #addIds(kind: string, count: number, program: Program): void {
    for (let i = 1; i <= count; i++) this.ids.push(new TransactionalId(this.network, `${kind}-${i}`, program))
  }

  /** A process that is fenced meanwhile gets a successor, which must close too. */
  async #close(ids: readonly TransactionalId[]): Promise<void> {
    await this.mustCatchUp('stuck', () => {
      const left = ids.flatMap(({ processes }) => processes)
      for (const process of left) if (process.state === 'running') this.run.spawn(() => process.close(closeMs))
      return left.length === 0 ? null : `${left.map(({ name }) => name)} have not closed`
    })
  }

  async #mustProcess(): Promise<void> {
    const { run } = this
    const beganMs = run.scheduler.nowMs
    for (let limitMs: number | null = null; ; await run.pass(1000)) {
      const logs = await this.#readStable()
      const left = logs === null ? [] : unprocessed(processedOf(logs))
      if (left.length === 0) return
      limitMs ??= healedLimitMs + perInputMs * left.length
      if (run.scheduler.nowMs - beganMs > limitMs)
        return run.broken(
          'stuck group',
          `after ${limitMs} ms, ${left.length} inputs have no result, such as ${left[0]}`,
        )
    }
  }

  /** The read waits for open transactions. Null if the run is broken. */
  async #readStable(): Promise<Logs | null> {
    const { run } = this
    const read = await run.complete(readLogs(run, topics), healedLimitMs)
    if (read === null && !run.isBroken)
      run.broken('open transaction', `the logs are not stable within ${healedLimitMs} ms`)
    return read?.value ?? null
  }

  /** The group's next consumer must find stable offsets, and no input to process again. */
  async #checkOffsets(logs: Logs): Promise<void> {
    const { run } = this
    const client = new KafkaClient(run)
    const asked = [{ name: topicName, partitionIndexes: [...Array(run.partitions).keys()] }]
    const request = { groupId: processorGroup, topics: asked, requireStable: true }
    for (;;) {
      const response = await orNull(client.coordinator(groupKeys, processorGroup, apis.offsetFetch, 7, request))
      if (response?.errorCode !== 0) continue
      for (const { partitionIndex: partition, errorCode, committedOffset } of response.topics[0]?.partitions ?? []) {
        const name = partitionName({ topic: topicName, partition })
        const last = logs.get(name)?.at(-1)?.offset ?? Number.NEGATIVE_INFINITY
        if (errorCode !== 0) run.broken('open transaction', `the offset of ${name} has error ${errorCode}`)
        else if (committedOffset <= last)
          run.broken(
            'output without offset',
            `${name} is committed up to ${committedOffset}, and processed up to ${last}`,
          )
      }
      return
    }
  }
}
