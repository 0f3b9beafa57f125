/**
 * The source of a link: a model of a Kafka cluster with one broker, which serves what a copier asks. Its logs are plain
 * lists of batches, so that a test can make it lose or falsify them.
 */
import type { TopicId } from '../../base/ids.ts'
import { ropeOf, sliceRope } from '../../base/rope.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { endOf } from '../../log/segments/scan.ts'
import { countQueuesApi } from '../../services/queues/messages.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { type BatchOptions, buildBatch } from '../../wire/build-batch.ts'
import { buildMarker } from '../../wire/control-batch.ts'
import { decodeRequest, decodeResponse, encodeRequest, encodeResponse } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../../wire/messages/list-offsets.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { readBatchHeader, readInt64, writeInt64 } from '../../wire/record-batch.ts'
import type { Connection } from '../remote-cluster.ts'

/** Higher than the epochs of a young cluster, as at a source that has run for long. */
export const sourceEpochs = { producer: 5, coordinator: 50 }

export class SourceLog {
  batches: Buffer[] = []
  start = 0
  end = 0
  leaderEpoch = 70
  readonly #clock: Clock

  constructor(clock: Clock) {
    this.#clock = clock
  }

  write(values: readonly string[], options: BatchOptions = {}): void {
    const records = values.map(value => ({ key: value, value }))
    this.add(buildBatch(records, { baseTimestamp: Math.floor(this.#clock.nowMs()), ...options }))
  }

  endTransaction(producerId: number, isCommit: boolean): void {
    const producer = { producerId, producerEpoch: sourceEpochs.producer }
    this.add(
      buildMarker({ isCommit, coordinatorEpoch: sourceEpochs.coordinator }, producer, Math.floor(this.#clock.nowMs())),
    )
  }

  add(batch: Buffer): void {
    writeInt64(batch, this.end, 0)
    batch.writeInt32BE(this.leaderEpoch, 12)
    this.batches.push(batch)
    this.end = endOf(readBatchHeader(batch))
  }

  /** As an unclean leader election does. */
  truncate(end: number): void {
    this.batches = this.batches.filter(batch => readBatchHeader(batch).baseOffset < end)
    this.end = end
    this.leaderEpoch++
  }
}

export interface SourceTopic {
  readonly id: TopicId
  readonly configs: Record<string, string>
  readonly partitions: SourceLog[]
}

export interface SourceGroup {
  readonly metadata?: string
  state: 'Empty' | 'Stable'
  readonly isShare?: boolean
  readonly configs?: Record<string, string>
  /** The locked jobs of each partition, as a tidelog source counts them. */
  locked?: number
  /** Returns the lag of each partition of a share group. Kafka's start offset may trail a lag of 0. */
  lag?: () => number
  /** By topic, the offset of each partition. */
  readonly offsets: Record<string, number[]>
}

type Serve<A extends Api> = (request: Body<A['request']>) => Draft<A['response']> | Promise<Draft<A['response']>>
const serving = <A extends Api>(api: A, serve: Serve<A>) => [api as Api, serve as unknown as Serve<Api>] as const

export const sourceAddress = { host: 'source', port: 9092 }
const pollMs = 100
const noJobs = {
  ready: 0,
  delayed: 0,
  blocked: 0,
  dead: 0,
  expired: 0,
  oldestAgeMs: 0,
  deadLettersWaiting: 0,
  deadLetterProblem: null,
  badDelayHeaders: 0,
}

export class ModelSource {
  clusterId = 'the-source-cluster'
  readonly topics = new Map<string, SourceTopic>()
  readonly groups = new Map<string, SourceGroup>()
  /** The defaults of topic configs. */
  defaults: Record<string, string> = {
    'max.message.bytes': '1048588',
    'message.timestamp.type': 'CreateTime',
    'message.timestamp.after.max.ms': '3600000',
  }
  groupDefaults: Record<string, string> = {}
  /** The highest version of each API, to imitate an older broker. */
  readonly versionsMax = new Map<Api, number>()
  /** The error of DescribeGroups and OffsetFetch. */
  readonly groupErrors = new Map<Api, number>()
  /** Topics whose partitions have no leader. */
  readonly offline = new Set<string>()
  latencyMs = 1
  fetchedBytes = 0
  readonly #clock: Clock
  /** Connections of earlier processes are closed. Null while the broker is down. */
  #process: object | null = {}
  #topicIds = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  create(name: string, partitions = 1, configs: Record<string, string> = {}): SourceLog[] {
    const id = String(++this.#topicIds).padStart(32, 'a') as TopicId
    const topic = { id, configs, partitions: Array.from({ length: partitions }, () => new SourceLog(this.#clock)) }
    this.topics.set(name, topic)
    return topic.partitions
  }

  stop(): void {
    this.#process = null
  }

  start(): void {
    this.#process = {}
  }

  /** `clock` is the client's, so that a killed client gets no response. */
  connect(clock = this.#clock): Connection {
    const peer = this.#process
    return {
      ask: async <A extends Api>(api: A, version: number, body: Draft<A['request']>) => {
        const frame = encodeRequest(api, version, { correlationId: 1, clientId: null }, body)
        const request = decodeRequest(api, version, sliceRope(frame, frameLengthBytes, frame.length)).body
        await sleep(clock, this.latencyMs)
        const response = await (this.#handlers.get(api) as Serve<Api>)(request)
        const bytes = Buffer.concat(encodeResponse<Api>(api, version, 1, response).chunks)
        await sleep(clock, this.latencyMs)
        if (peer === null || peer !== this.#process) throw new Error('closed')
        return decodeResponse(api, version, ropeOf(bytes.subarray(frameLengthBytes))).body
      },
      close: () => {},
    }
  }

  readonly #handlers: ReadonlyMap<Api, Serve<Api>> = new Map([
    serving(apis.apiVersions, () => ({
      errorCode: 0,
      apiKeys: Array.from(this.#handlers.keys(), api => ({
        apiKey: api.key,
        minVersion: api.versions[0],
        maxVersion: this.versionsMax.get(api) ?? api.versions[1],
      })),
    })),
    serving(apis.metadata, ({ topics }) => ({
      clusterId: this.clusterId,
      brokers: [{ nodeId: 1, ...sourceAddress }],
      topics: [...this.topics]
        .filter(([name]) => topics?.some(one => one.name === name) ?? true)
        .map(([name, { id: topicId, partitions }]) => ({
          errorCode: 0,
          name,
          topicId,
          partitions: partitions.map(({ leaderEpoch }, partitionIndex) => {
            const leaderId = this.offline.has(name) ? -1 : 1
            return { errorCode: 0, partitionIndex, leaderId, leaderEpoch, replicaNodes: [1], isrNodes: [1] }
          }),
        })),
    })),
    serving(apis.describeConfigs, ({ resources }) => ({
      results: resources.map(({ resourceType, resourceName }) => {
        const isTopic = resourceType === 2
        const own = (isTopic ? this.topics : this.groups).get(resourceName)?.configs ?? {}
        const configs = Object.entries({ ...(isTopic ? this.defaults : this.groupDefaults), ...own }).map(
          ([name, value]) => {
            const configSource = name in own ? (isTopic ? 1 : 8) : 5
            return { name, value, readOnly: false, configSource, isSensitive: false, synonyms: [] }
          },
        )
        return { errorCode: 0, errorMessage: null, resourceType, resourceName, configs }
      }),
    })),
    serving(apis.listOffsets, ({ topics }) => ({
      topics: topics.map(({ name, partitions }) => ({
        name,
        partitions: partitions.map(({ partitionIndex, currentLeaderEpoch, timestamp }) => {
          const log = this.topics.get(name)?.partitions[partitionIndex]
          if (log?.leaderEpoch !== currentLeaderEpoch)
            return { partitionIndex, errorCode: kafkaErrors.FENCED_LEADER_EPOCH }
          return { partitionIndex, errorCode: 0, offset: timestamp === listOffsetsTimes.earliest ? log.start : log.end }
        }),
      })),
    })),
    serving(apis.fetch, async request => {
      for (let waitedMs = 0; ; waitedMs += pollMs) {
        const responses = this.#read(request)
        const hasNews = responses.some(({ partitions }) =>
          partitions.some(one => one.errorCode !== 0 || one.records.length > 0),
        )
        if (hasNews || waitedMs >= request.maxWaitMs) return { responses }
        await sleep(this.#clock, pollMs)
      }
    }),
    serving(apis.listGroups, () => ({
      errorCode: 0,
      groups: Array.from(this.groups, ([groupId, { state, isShare }]) => {
        return { groupId, protocolType: '', groupState: state, groupType: isShare === true ? 'share' : 'classic' }
      }),
    })),
    serving(apis.describeGroups, ({ groups }) => ({
      groups: groups.map(groupId => {
        const errorCode = this.groupErrors.get(apis.describeGroups) ?? 0
        const groupState = errorCode === 0 ? (this.groups.get(groupId)?.state ?? 'Dead') : ''
        return { errorCode, groupId, groupState, protocolType: '', protocolData: '', members: [] }
      }),
    })),
    serving(apis.offsetFetch, ({ groups }) => ({
      groups: groups.map(({ groupId }) => ({
        groupId,
        errorCode: this.groupErrors.get(apis.offsetFetch) ?? 0,
        topics: Object.entries(this.groups.get(groupId)?.offsets ?? {}).map(([name, offsets]) => ({
          name,
          partitions: offsets.map((committedOffset, partitionIndex) => {
            const metadata = this.groups.get(groupId)?.metadata ?? 'noted'
            return { partitionIndex, committedOffset, committedLeaderEpoch: 70, metadata, errorCode: 0 }
          }),
        })),
      })),
    })),
    serving(countQueuesApi, ({ groupIds }) => ({
      groups: groupIds.map(groupId => {
        const { offsets = {}, locked = 0 } = this.groups.get(groupId) ?? {}
        const partitions = Object.entries(offsets).flatMap(([topic, starts]) =>
          starts.map((startOffset, partition) => {
            return { topic, partition, problem: null, counts: { ...noJobs, startOffset, locked } }
          }),
        )
        return { groupId, errorCode: 0, message: '', partitions }
      }),
    })),
    serving(apis.describeShareGroupOffsets, ({ groups }) => ({
      groups: groups.map(({ groupId }) => ({
        groupId,
        errorCode: 0,
        topics: Object.entries(this.groups.get(groupId)?.offsets ?? {}).map(([topicName, offsets]) => ({
          topicName,
          topicId: this.topics.get(topicName)?.id as TopicId,
          partitions: offsets.map((startOffset, partitionIndex) => ({
            partitionIndex,
            startOffset,
            leaderEpoch: 70,
            lag: this.groups.get(groupId)?.lag?.() ?? -1,
            errorCode: 0,
          })),
        })),
      })),
    })),
  ])

  /** Like Kafka, it returns the first batch whole, and cuts the others at the limit. */
  #read({ topics, maxBytes }: Body<typeof apis.fetch.request>) {
    let left = maxBytes
    return topics.map(({ topicId, partitions }) => ({
      topicId,
      partitions: partitions.map(({ partition: partitionIndex, fetchOffset, currentLeaderEpoch }) => {
        const log = [...this.topics.values()].find(({ id }) => id === topicId)?.partitions[partitionIndex]
        const refused = (errorCode: number) => ({ partitionIndex, errorCode, highWatermark: -1, records: ropeOf() })
        if (log === undefined) return refused(kafkaErrors.UNKNOWN_TOPIC_ID)
        if (log.leaderEpoch !== currentLeaderEpoch) return refused(kafkaErrors.FENCED_LEADER_EPOCH)
        if (fetchOffset < log.start || fetchOffset > log.end) return refused(kafkaErrors.OFFSET_OUT_OF_RANGE)
        const first = log.batches.findIndex(batch => endOfEntry(batch) > fetchOffset)
        const rest = first < 0 ? [] : log.batches.slice(first)
        const bytes = Buffer.concat(rest).subarray(0, Math.max(left, left === maxBytes ? (rest[0]?.length ?? 0) : 0))
        left = Math.max(left - bytes.length, 0)
        this.fetchedBytes += bytes.length
        return {
          partitionIndex,
          errorCode: 0,
          highWatermark: log.end,
          logStartOffset: log.start,
          records: ropeOf(bytes),
        }
      }),
    }))
  }
}

/** A message of format 0 or 1 begins with its last offset. */
const endOfEntry = (bytes: Buffer) => (bytes.readInt8(16) < 2 ? readInt64(bytes, 0) + 1 : endOf(readBatchHeader(bytes)))

/** A batch as text, without the leader epoch, which is all that a copy changes. */
export const withoutEpoch = (batch: Buffer): string => batch.toString('hex', 0, 12) + batch.toString('hex', 16)
