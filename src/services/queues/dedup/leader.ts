/**
 * Appends a batch at its partition's leader, without the records that are in the log already (decision 83).
 *
 *     claim the token and the ids → find the request's earlier batches → ask all partitions for the ids → append the rest
 *
 * A claim lasts until the append has ended, so a second attempt waits for the first, and learns only durable places.
 * Two leaders that want the same id have both claimed it before they ask, so at least one of them sees the other's
 * claim. The leader of the lower partition then waits, and the other yields and starts again.
 *
 * A record with `ifUnfinished` asks the group's queue instead of the window (decision 104). A replacement cancels only
 * after its own append is durable, and only jobs that are certainly older, so no crash and no race loses the newest.
 */

import { isClosed } from '../../../base/errors.ts'
import { canWait, isUndecided } from '../../../base/faults.ts'
import { withinBudget } from '../../../base/memory-budget.ts'
import { ropeOf } from '../../../base/rope.ts'
import { appendBatch, rulesOf } from '../../../broker/records/append.ts'
import { type Handler, internalHandler } from '../../../broker/request/handler.ts'
import type { RequestForwarder } from '../../../engine/api/forward.ts'
import type { FaultHooks } from '../../../engine/api/refusals.ts'
import { coded, refusalFor } from '../../../engine/api/refusals.ts'
import type { Topic } from '../../../engine/api/storage.ts'
import { sleep } from '../../../io/clock.ts'
import { apis } from '../../../wire/api-keys.ts'
import { failureOf } from '../../../wire/internal/peer-api.ts'
import { type KafkaErrorName, kafkaErrors } from '../../../wire/kafka-errors.ts'
import { batchHeaderBytes, readBatchHeader } from '../../../wire/record-batch.ts'
import { type KafkaRecord, readRecords } from '../../../wire/records.ts'
import type { RecordPlace } from '../../gateway/add-records.ts'
import { asksQueue, type IdRule } from '../model/found-job.ts'
import type { AddCache } from './add-cache.ts'
import { AddCaches, type AddCachesDeps } from './add-caches.ts'
import { batchesIn } from './added-batches.ts'
import {
  idKeyIn,
  idKeysIn,
  indexesIn,
  indexesText,
  isReplacedBy,
  markedBatch,
  replacesHeader,
  ruleIn,
} from './marks.ts'
import {
  type AppendOnceRequest,
  appendOnceApi,
  type FindAddedRequest,
  findAddedApi,
  type PlacesResponse,
} from './messages.ts'
import type { OlderJob, UnfinishedJobs } from './unfinished-jobs.ts'

export interface DeduplicatingLeaderDeps extends AddCachesDeps, FaultHooks {
  readonly forwarder: RequestForwarder
  readonly unfinished: UnfinishedJobs
}

interface Claim {
  readonly partition: number
  readonly released: Promise<void>
}

/** A batch on its way through the leader. Each list has an entry for each record, if it has any. */
interface Attempt {
  readonly request: AppendOnceRequest
  readonly indexes: readonly number[]
  readonly idKeys: readonly (string | null)[]
  readonly rules: readonly (IdRule | undefined)[]
  readonly places: (RecordPlace | null)[]
  /** False where the place is that of another job with the id. */
  readonly stored: boolean[]
}

/** `at` is the position of its replacement in the batch. */
type OlderJobAt = OlderJob & { readonly at: number }

/** How far a request's time may be ahead of the clock of the node that accepts it. */
export const aheadMsMax = 5_000
/** The leader responds within this time. Its work goes on, and a later attempt waits for that. */
export const respondMs = 25_000
const pendingBytesMax = 64 << 20
const requestBytes = 2_048
const yieldMs = 10

const refused = (error: KafkaErrorName, message: string) => failureOf(appendOnceApi, error, message)
const notLeader = refused('NOT_LEADER_OR_FOLLOWER', 'A partition of the topic has no leader at the moment; try again.')
const timedOut = refused('REQUEST_TIMED_OUT', 'The records were not durable in time; they may be yet.')
const crowded = refused('KAFKA_STORAGE_ERROR', 'Too many records wait at the leader of this partition; try again.')
const mustYield = refused('REBALANCE_IN_PROGRESS', 'Another partition is about to store the same id.')

export class DeduplicatingLeader {
  readonly #deps: DeduplicatingLeaderDeps
  readonly #caches: AddCaches
  readonly #claims = new Map<string, Claim>()
  #pendingBytes = 0
  /** The ids of the appends in flight, which count towards the limit. */
  #pendingIds = 0
  #pendingUnfinished = 0

  constructor(deps: DeduplicatingLeaderDeps) {
    this.#deps = deps
    this.#caches = new AddCaches(deps)
  }

  /** Whether `tidelog.ids.max` has refused a job in the last minute. */
  get hasRefusedIds(): boolean {
    return this.#caches.hasRefusedIds
  }

  get handlers(): Handler[] {
    const failed = (error: KafkaErrorName) => refused(error, `The request failed at the leader: ${error}.`)
    const find = async (request: FindAddedRequest) =>
      (await this.#deps.storage.catchUp()) ? this.#findHere(request, null) : notLeader
    return [
      internalHandler(appendOnceApi, request => this.append(request), failed),
      internalHandler(findAddedApi, request => this.#bounded(request.idKeys, () => find(request)), failed),
    ]
  }

  /** The log takes ownership of the batch's bytes. */
  append(request: AppendOnceRequest): Promise<PlacesResponse> {
    return this.#bounded(request.batch, () => this.#claiming(request))
  }

  close(): void {
    this.#caches.close()
  }

  #bounded({ length }: Buffer, work: () => Promise<PlacesResponse>): Promise<PlacesResponse> {
    const bytes = length + requestBytes
    if (this.#pendingBytes > 0 && this.#pendingBytes + bytes > withinBudget('ceiling', pendingBytesMax))
      return Promise.resolve(crowded)
    this.#pendingBytes += bytes
    const working = work()
    return new Promise((resolve, reject) => {
      const timer = this.#deps.clock.setTimer(respondMs, () => resolve(timedOut))
      const end = (response: () => PlacesResponse) => {
        this.#pendingBytes -= bytes
        timer.cancel()
        try {
          resolve(response())
        } catch (error) {
          reject(error)
        }
      }
      working.then(
        response => end(() => response),
        error => end(() => this.#failure(error)),
      )
    })
  }

  async #claiming(request: AppendOnceRequest): Promise<PlacesResponse> {
    const { topicId, partition, token, batch, hasIds } = request
    const indexes = indexesIn(request.indexes, readBatchHeader(batch).recordCount)
    const records = hasIds ? recordsOf(batch) : []
    const idKeys = records.map(record => idKeyIn(topicId, record))
    const places = indexes.map(() => null)
    const stored = records.map(() => true)
    const attempt: Attempt = { request, indexes, idKeys, rules: records.map(ruleIn), places, stored }
    const keys = [`${topicId} ${partition} ${token}`, ...idKeys.filter(key => key !== null)]
    for (;;) {
      for (let other = this.#claimOn(keys); other !== undefined; other = this.#claimOn(keys)) await other.released
      const { promise: released, resolve: release } = Promise.withResolvers<void>()
      const claim = { partition, released }
      for (const key of keys) this.#claims.set(key, claim)
      try {
        const response = await this.#appendClaimed(attempt, claim)
        if (response.errorCode !== mustYield.errorCode) return response
      } finally {
        for (const key of keys) this.#claims.delete(key)
        release()
      }
      await sleep(this.#deps.clock, yieldMs)
    }
  }

  #claimOn(keys: readonly string[]): Claim | undefined {
    return this.#claims.get(keys.find(key => this.#claims.has(key)) ?? '')
  }

  async #appendClaimed(attempt: Attempt, claim: Claim): Promise<PlacesResponse> {
    const { request, indexes, idKeys, rules, places, stored } = attempt
    const { topicId, partition, token } = request
    const cache = this.#caches.of(topicId, partition)
    if (cache === null) return notLeader
    const offsets = new Map<number, number>()
    const batches = cache.batchesOf(token, this.#oldestMs(request))
    for (const batch of batches instanceof Promise ? await batches : batches) {
      for (const [at, index] of indexesIn(batch.indexes, batch.count).entries()) offsets.set(index, batch.base + at)
    }
    for (const [at, index] of offsets.size === 0 ? [] : indexes.entries()) {
      const offset = offsets.get(index)
      if (offset !== undefined) places[at] = { partition, offset }
    }
    const open = [...idKeys.keys()].filter(at => idKeys[at] !== null)
    if (open.some(at => places[at] === null && rules[at] !== 'add')) {
      const keys = Buffer.from(idKeys.join(''), 'latin1')
      for (const response of await this.#findEverywhere(request, keys, claim)) {
        if (response.errorCode !== kafkaErrors.NONE) return response
        for (const [i, at] of open.entries()) if (rules[at] === undefined) keepOut(attempt, at, placeIn(response, i))
      }
    }
    if (request.groupId !== null) return this.#appendByRules(attempt, cache, request.groupId)
    const refusal = places.includes(null) ? await this.#appendMissing(attempt, cache) : null
    return refusal ?? responseOf(places, stored)
  }

  /** If a record is missing, the search of all partitions has waited for rival claims and for appends in doubt. */
  async #appendByRules(attempt: Attempt, cache: AddCache, groupId: string): Promise<PlacesResponse> {
    const { unfinished } = this.#deps
    const { request, idKeys, rules, places, stored } = attempt
    const asked = [...rules.keys()].filter(at => asksQueue(rules[at]))
    const found = await unfinished.find(
      groupId,
      request.topicId,
      asked.map(at => idKeys[at] as string),
    )
    if (found.error !== 'NONE') return refused(found.error, found.message)
    const older: OlderJobAt[] = []
    const isUncertain = ({ at, partition }: (typeof found.jobs)[number]) =>
      partition !== request.partition && rules[asked[at] as number] !== 'skip'
    const earlier = await storedRecords(
      cache,
      found.jobs.filter(isUncertain).flatMap(job => places[asked[job.at] as number] ?? []),
    )
    for (const job of found.jobs) {
      const at = asked[job.at] as number
      const own = places[at] ?? null
      // If an earlier attempt has stored the record, only the record or its own partition shows which jobs are older.
      const isOlder =
        own === null ||
        (job.partition === own.partition ? job.offset < own.offset : isReplacedBy(job, earlier.get(own.offset)))
      if (rules[at] === 'skip') keepOut(attempt, at, job)
      else if (isOlder) older.push({ ...job, at, isSuperseded: rules[at] === 'supersede' })
    }
    const more = Math.max(asked.filter(at => places[at] === null).length - older.length, 0)
    if (more > 0 && !unfinished.indexes.hasCapacityFor(this.#pendingUnfinished + more)) return this.#tooManyUnfinished()
    this.#pendingUnfinished += more
    try {
      const refusal = places.includes(null) ? await this.#appendMissing(attempt, cache, older) : null
      if (refusal !== null) return refusal
    } finally {
      this.#pendingUnfinished -= more
    }
    const cancelled = await unfinished.cancel(groupId, request.topicId, older)
    if (cancelled.error === 'NONE') return responseOf(places, stored)
    // All records are stored, so only the replacements fail.
    for (const job of older) places[job.at] = null
    return { ...responseOf(places, stored), ...coded(cancelled) }
  }

  async #appendMissing(
    { request, indexes, idKeys, rules: idRules, places }: Attempt,
    cache: AddCache,
    older: readonly OlderJobAt[] = [],
  ) {
    const { storage, clock } = this.#deps
    const { topicId, token } = request
    const { partition } = cache
    const topic = storage.topicById(topicId)
    // What the search found holds only while no other leader has written.
    if (topic === undefined || !cache.isCurrent()) return notLeader
    const missing = places.map((_, at) => at).filter(at => places[at] === null)
    const newIds =
      idKeys.length === 0 ? 0 : missing.filter(at => idKeys[at] !== null && idRules[at] === undefined).length
    if (newIds > 0 && !this.#caches.hasCapacityFor(this.#pendingIds + newIds)) return this.#tooManyIds(topic)
    const { maxTimestamp } = readBatchHeader(request.batch)
    const isWhole = missing.length === places.length
    const mark = { token, indexes: isWhole ? request.indexes : indexesText(missing.map(at => indexes[at] as number)) }
    const elsewhere = Map.groupBy(
      older.filter(job => job.partition !== partition.index),
      job => job.at,
    )
    const build = (replaced?: typeof elsewhere) =>
      markedBatch(topicId, draftsAt(request.batch, missing, replaced), mark, maxTimestamp)
    const naming = elsewhere.size === 0 ? null : build(elsewhere)
    // A job that only just fits is stored without those names.
    const fits = naming !== null && naming.length <= topic.settings.maxMessageBytes
    const batch = fits ? naming : isWhole ? request.batch : build()
    const from = partition.highWatermark
    const rules = rulesOf(topic, apis.produce.request.versions[1], clock.nowMs())
    this.#pendingIds += newIds
    const outcome = await appendBatch(topic, partition, ropeOf(batch), -1, rules)
    this.#pendingIds -= newIds
    if (outcome.error !== 'NONE' || !cache.isCurrent()) this.#caches.noteUnknownOutcome(partition, from)
    if (outcome.error !== 'NONE') return refused(outcome.error, outcome.message)
    const { baseOffset: base, logAppendTimeMs } = outcome
    const timestampMs = logAppendTimeMs < 0 ? maxTimestamp : logAppendTimeMs
    cache.noteBatch(token, { base, count: missing.length, indexes: mark.indexes }, timestampMs)
    for (let i = 0; i < missing.length; i++) {
      const at = missing[i] as number
      places[at] = { partition: partition.index, offset: base + i }
      const key = newIds === 0 || idRules[at] !== undefined ? null : idKeys[at]
      if (key != null) cache.noteId(key, base + i, timestampMs)
    }
    const keys = isWhole || idKeys.length === 0 ? idKeys : missing.map(at => idKeys[at] ?? null)
    if (cache.isCurrent()) this.#deps.unfinished.indexes.noteAppend(partition, base, missing.length, keys)
    return null
  }

  /**
   * Asks the leaders of all partitions, because an id may have come with another key, or before the topic grew. Each
   * catches up with the metadata after the claim was made. A partition or a leader that is newer than that will ask
   * here before it stores the id, and find the claim.
   */
  async #findEverywhere({ topicId, partition }: AppendOnceRequest, idKeys: Buffer, claim: Claim) {
    const { storage, forwarder } = this.#deps
    const topic = (await storage.catchUp()) ? storage.topicById(topicId) : undefined
    if (topic === undefined) return [notLeader]
    const asking = Array.from(
      Map.groupBy(topic.partitions, ({ leader }) => leader),
      async ([nodeId, led]) => {
        const partitions = led.map(({ index }) => index)
        const request = { topicId, asker: partition, partitions, idKeys }
        const here = () => this.#findHere(request, claim)
        const route = { direct: 'when standalone', waitMs: respondMs, here } as const
        if (nodeId === storage.nodeId) return here()
        return (await forwarder.askLeader(topicId, partitions[0] as number, findAddedApi, request, route)) ?? notLeader
      },
    )
    return Promise.all(asking)
  }

  async #findHere(request: FindAddedRequest, own: Claim | null): Promise<PlacesResponse> {
    const { topicId, idKeys, asker } = request
    const caches = request.partitions.map(index => this.#caches.of(topicId, index))
    if (!caches.every(cache => cache !== null)) return notLeader
    const keys = idKeysIn(idKeys)
    for (const key of keys) {
      const rival = this.#claims.get(key)
      if (rival === undefined || rival === own) continue
      if (rival.partition <= asker) return mustYield
      await rival.released
    }
    for (const cache of caches) await cache.loadIds()
    if (!caches.every(cache => cache.isCurrent())) return notLeader
    return responseOf(keys.map(key => this.#caches.placeOf(key)))
  }

  /**
   * A batch's timestamp is at least its request's time, whatever the clocks say. Only with LogAppendTime does the
   * leader's clock replace it.
   */
  #oldestMs({ topicId, sinceMs }: AppendOnceRequest): number {
    const isStamped = this.#deps.storage.topicById(topicId)?.settings.timestampType === 'LogAppendTime'
    return isStamped ? sinceMs - 2 * aheadMsMax : sinceMs
  }

  #tooManyIds({ name }: Topic): PlacesResponse {
    const limit = `Node ${this.#deps.storage.nodeId} remembers at most ${this.#caches.idsMax} job ids (tidelog.ids.max)`
    return refused(
      'POLICY_VIOLATION',
      `${limit}. Wait until some expire, raise that limit, or lower tidelog.id.window.ms of ${name}.`,
    )
  }

  #tooManyUnfinished(): PlacesResponse {
    this.#caches.noteRefusal()
    const limit = `Node ${this.#deps.storage.nodeId} has at most ${this.#caches.idsMax} unfinished jobs with ids (tidelog.ids.max)`
    return refused('POLICY_VIOLATION', `${limit}. Wait until some finish, or raise that limit.`)
  }

  /** An add is never stored twice, so the sender may retry more errors than usual, at the next leader if this one stops. */
  #failure(error: unknown): PlacesResponse {
    if (isClosed(error)) return notLeader
    if (isUndecided(error)) return refused('KAFKA_STORAGE_ERROR', error.message)
    if (canWait(error))
      return refused('KAFKA_STORAGE_ERROR', 'The leader could not read its recent records; try again.')
    const refusal = refusalFor(error, 'add', this.#deps)
    return refused(refusal.error, refusal.message)
  }
}

/** Gives a record that has no place yet that of another job with its id. */
function keepOut({ places, stored }: Attempt, at: number, other: RecordPlace | null): void {
  if (other === null || places[at] !== null) return
  places[at] = other
  stored[at] = false
}

const recordsOf = (batch: Buffer) => readRecords(readBatchHeader(batch), ropeOf(batch.subarray(batchHeaderBytes)))

function draftsAt(batch: Buffer, positions: readonly number[], replaced?: ReadonlyMap<number, readonly RecordPlace[]>) {
  const records = recordsOf(batch)
  return positions.map(at => {
    const { key, value, headers } = records[at] as KafkaRecord
    const older = replaced?.get(at)
    const own = headers.map(header => [header.key, header.value] as const)
    return { key, value, headers: older === undefined ? own : [...own, replacesHeader(older)] }
  })
}

/** Reads the records of one request by their offsets. One that retention has deleted is left out. */
async function storedRecords(
  cache: AddCache,
  places: readonly RecordPlace[],
): Promise<Map<number, KafkaRecord | null>> {
  const records = new Map<number, KafkaRecord | null>()
  const offsets = places.map(({ offset }) => offset).sort((a, b) => a - b)
  if (offsets.length === 0) return records
  const range = { from: offsets[0] as number, to: (offsets.at(-1) as number) + 1 }
  const nextWanted = (from: number) => offsets.find(offset => offset >= from) ?? range.to
  for await (const batch of batchesIn(cache, range, ({ producerId }) => producerId < 0, nextWanted)) {
    for (const offset of offsets)
      if (offset >= batch.first && offset < batch.end) records.set(offset, batch.record(offset))
  }
  return records
}

const responseOf = (places: readonly (RecordPlace | null)[], stored: readonly boolean[] = []): PlacesResponse => ({
  errorCode: kafkaErrors.NONE,
  message: '',
  partitions: places.map(place => place?.partition ?? -1),
  offsets: places.map(place => place?.offset ?? -1),
  stored,
})

export function placeIn({ partitions, offsets }: PlacesResponse, at: number): RecordPlace | null {
  const offset = offsets[at] ?? -1
  return offset < 0 ? null : { partition: partitions[at] as number, offset }
}
