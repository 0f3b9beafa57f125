/**
 * The coordinator of schedules. `__queue_schedules` has one partition, whose leader keeps all schedules of the cluster
 * and makes their ticks. The first schedule creates the topic; until then, this has no timer and does no work.
 */

import { schedulesTopicName } from '../../../cluster/commands.ts'
import type { BrokerConfigs } from '../../../config/configs.ts'
import { CoordinatorStateLog } from '../../../coordinator/state/state-log.ts'
import { type LoadableShard, StateTopicManager } from '../../../coordinator/state/topic-manager.ts'
import type { Refused } from '../../../engine/api/refusals.ts'
import { coded, failure, ok } from '../../../engine/api/refusals.ts'
import type { PartitionApi, Topic } from '../../../engine/api/storage.ts'
import type { Pending, Stop } from '../../../io/calendar.ts'
import { within } from '../../../io/waits.ts'
import type { ChangeRequest, ChangeResponse, ListResponse } from './messages.ts'
import { decodeScheduleRecord, encodeScheduleRecord, isDefinition } from './records.ts'
import { StoredSchedules } from './stored-schedules.ts'
import { Ticker, type TickerDeps } from './ticker.ts'
import { noTick } from './timing.ts'

export interface ScheduleCoordinatorDeps extends TickerDeps {
  readonly configs: BrokerConfigs
  /** Overrides the size from which the log is rewritten, for the simulator. */
  readonly rewriteBytesMin?: number | undefined
}

const loadWaitMs = 5_000
const writeWaitMs = 5_000
const batchBytesMax = 1 << 20

export const noCoordinator = failure(
  'COORDINATOR_NOT_AVAILABLE',
  'The coordinator of schedules does not respond; try again.',
)
const refusedChange = (why: Refused): ChangeResponse => ({ ...coded(why), existed: false, nextMs: noTick })
const timedOut = failure('REQUEST_TIMED_OUT', 'The change was not durable in time; it may be yet.')

export class ScheduleCoordinator {
  readonly #deps: ScheduleCoordinatorDeps
  readonly #topic: StateTopicManager<ScheduleShard>

  constructor(deps: ScheduleCoordinatorDeps) {
    const { storage, clock, configs, fail } = deps
    this.#deps = deps
    this.#topic = new StateTopicManager({
      storage,
      clock,
      topicName: schedulesTopicName,
      partitions: 1,
      replicationFactor: configs.settings.offsetsTopicReplicationFactor,
      minInsyncReplicas: null,
      configs: new Map([
        ['cleanup.policy', 'compact'],
        ['compression.type', 'producer'],
        ['max.message.bytes', String(batchBytesMax)],
        ['segment.bytes', String(16 * batchBytesMax)],
      ]),
      newShard: (topic, _index, isOurs) => new ScheduleShard(deps, topic, isOurs),
      loadWaitMs,
      waitingMax: 100_000,
      expiryCheckMs: null,
      fail,
    })
  }

  async change({ definition, ...id }: ChangeRequest): Promise<ChangeResponse> {
    const shard = await this.#shard(definition !== null)
    if (shard === null) return { ...ok, existed: false, nextMs: noTick }
    if ('error' in shard) return refusedChange(shard)
    const { stored, ticker } = shard
    const changing = async (): Promise<ChangeResponse> => {
      if (definition === null) {
        const existed = await stored.remove(id)
        return typeof existed === 'boolean' ? { ...ok, existed, nextMs: noTick } : refusedChange(existed)
      }
      const schedule = await stored.set(id, definition, former => ticker.progressFor(definition, former))
      if ('error' in schedule) return refusedChange(schedule)
      ticker.wake()
      return { ...ok, existed: true, nextMs: ticker.describe(schedule).nextMs }
    }
    return (await within(this.#deps.clock, writeWaitMs, changing())) ?? refusedChange(timedOut)
  }

  async list(wanted: string | null): Promise<ListResponse> {
    const shard = await this.#shard(false)
    if (shard === null || 'error' in shard) return { ...(shard === null ? ok : coded(shard)), schedules: [] }
    const schedules = [...shard.stored.all()].flatMap(schedule => {
      const { name, definition, progress } = schedule
      const { cron, timeZone, everyMs, skipWhileUnfinishedIn } = definition
      const topic = this.#deps.storage.topicById(schedule.topicId)?.name
      if (topic === undefined || (wanted !== null && topic !== wanted)) return []
      return {
        topic,
        name,
        cron,
        timeZone,
        everyMs,
        skipWhileUnfinishedIn,
        last: progress.last,
        ...shard.ticker.describe(schedule),
      }
    })
    return { ...ok, schedules }
  }

  /** The number of schedules whose tick has been failing for a while. 0 at every node but the coordinator. */
  stuckCount(): number {
    return this.#topic.all()[0]?.ticker.stuckCount() ?? 0
  }

  /** Likewise for the schedules whose user was deleted. */
  pausedCount(): number {
    return [...(this.#topic.all()[0]?.stored.all() ?? [])].filter(({ progress }) => progress.isPaused).length
  }

  close(): Promise<void> {
    return this.#topic.close()
  }

  /** Null if no schedule was ever set. */
  async #shard(createsTopic: boolean): Promise<ScheduleShard | Refused | null> {
    // A response may come from memory alone, and a lease does not prove that no other node has taken over.
    if (!(await this.#deps.storage.catchUp())) return noCoordinator
    const shard = this.#topic.current(await this.#topic.find('', createsTopic))
    return typeof shard === 'string' ? { ...noCoordinator, error: shard } : shard
  }
}

/** The schedules during one leader epoch of this node. */
class ScheduleShard implements LoadableShard {
  readonly stored: StoredSchedules
  readonly ticker: Ticker
  isLoaded = false
  isClosed = false

  constructor(deps: ScheduleCoordinatorDeps, topic: Topic, isOurs: () => boolean) {
    const { storage, clock, report, fail, rewriteBytesMin = 1 << 20 } = deps
    this.stored = new StoredSchedules(
      live =>
        new CoordinatorStateLog({
          name: `${schedulesTopicName}-0`,
          partitionApi: topic.partitions[0] as PartitionApi,
          clock,
          isOurs,
          batchBytesMax: () => storage.topicById(topic.id)?.settings.maxMessageBytes ?? batchBytesMax,
          rewriteBytesMin,
          rewriteBatchBytes: batchBytesMax / 4,
          encode: encodeScheduleRecord,
          decode: decodeScheduleRecord,
          live,
          erasure: storage.erasure,
          hasContents: isDefinition,
          lossMeans: 'schedules may be missing or outdated, or repeat a tick',
          whenStored: () => storage.history.whenStored({ topicId: topic.id, index: 0 }),
          report,
          fail,
        }),
    )
    this.ticker = new Ticker(deps, this.stored)
  }

  catchUp(): Pending {
    return this.ticker.catchUp()
  }

  stops(): Stop[] {
    return Array.from(this.stored.all(), schedule => [schedule, schedule.progress.nextMs])
  }

  async load(): Promise<void> {
    await this.stored.load()
    this.isLoaded = !this.isClosed
    this.ticker.wake()
  }

  close(): Promise<void> {
    this.isClosed = true
    this.ticker.close()
    return this.stored.close()
  }
}
