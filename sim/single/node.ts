/**
 * The node under test: the storage engine with the coordinators on top, configured with the run's sizes. This is the
 * only place where the simulator knows how a node is opened.
 */

import { gunzipSync, gzipSync, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { TidelogError } from '../../src/base/errors.ts'
import { invariant } from '../../src/base/invariant.ts'
import { flattenRope, ropeOf } from '../../src/base/rope.ts'
import { AclAuthorizer } from '../../src/broker/access/acl-authorizer.ts'
import { allowAll } from '../../src/broker/access/api-permissions.ts'
import { internalOrigin } from '../../src/broker/audit/events.ts'
import { DelayedFetches } from '../../src/broker/records/delayed-fetches.ts'
import { FetchSessions } from '../../src/broker/records/fetch-sessions.ts'
import { ProduceOrderGuards } from '../../src/broker/records/produce-order.ts'
import { TransactionalAppends } from '../../src/broker/records/transactional-appends.ts'
import { AdminChangeQueue } from '../../src/broker/request/change-queue.ts'
import { ReadReplicaSelector } from '../../src/broker/request/nearest-replica.ts'
import { TopicCreator } from '../../src/broker/request/topic-creation.ts'
import { compactionSettings } from '../../src/config/compaction-settings.ts'
import { brokerConfigs, topicSettings } from '../../src/config/configs.ts'
import { GroupCoordinator } from '../../src/coordinator/groups/coordinator.ts'
import { RoutedQueueStorage } from '../../src/coordinator/groups/share/routing/routed-queue-storage.ts'
import { TransactionCoordinator } from '../../src/coordinator/transactions/coordinator.ts'
import { CoordinatorVerifier } from '../../src/coordinator/transactions/coordinator-verifier.ts'
import { DanglingTransactions } from '../../src/coordinator/transactions/dangling-transactions.ts'
import { MarkerWriter } from '../../src/coordinator/transactions/marker-writer.ts'
import type { TransactionVerifier } from '../../src/coordinator/transactions/verifier.ts'
import { RequestForwarder } from '../../src/engine/api/forward.ts'
import { Engine } from '../../src/engine/engine.ts'
import { ProducerIdAllocator } from '../../src/engine/producer-ids.ts'
import type { EngineSettings } from '../../src/engine/settings.ts'
import { type Clock, sleep } from '../../src/io/clock.ts'
import type { Codecs, Compute } from '../../src/io/compute.ts'
import type { Random } from '../../src/io/random.ts'
import type { SchemaJobs } from '../../src/io/schemas.ts'
import { compactionInPlace } from '../../src/log/compaction/round-work.ts'
import { Gateway, type GatewayDeps } from '../../src/services/gateway/gateway.ts'
import { StandaloneRouting } from '../../src/services/gateway/local-routing.ts'
import { Deduplicator } from '../../src/services/queues/dedup/deduplicator.ts'
import { HandleSubsystem, type HandleSubsystemDeps } from '../../src/services/queues/handles/node-handles.ts'
import { QueueSubsystem } from '../../src/services/queues/node/node-queues.ts'
import { ScheduleSubsystem } from '../../src/services/queues/schedules/node-schedules.ts'
import { TextService } from '../../src/services/text/text-service.ts'
import { timesOfRecords } from '../../src/wire/record-times.ts'
import { restoreEmptyDisk } from './restoring.ts'
import type { NodeTuning } from './tuning.ts'
import type { NodeDeps, OpenNode } from './world.ts'

const dayMs = 86_400_000
const defaults = brokerConfigs()
const relaxedDefaults = brokerConfigs({ 'tidelog.flush': 'relaxed' })
const erasingDefaults = brokerConfigs({ 'log.segment.delete.delay.ms': '100' })

export function openEngine(tuning: NodeTuning): OpenNode {
  return async ({ disk, clock, random, store, acceptsDataLoss, onFailure, onReport }) => {
    if (store !== null) await restoreEmptyDisk({ store, disk, clock, random })
    const engine = await Engine.open(
      {
        disk,
        clock,
        random,
        compute: simulatedCompute(clock, random),
        store,
        storeUrl: store === null ? '' : 'simulated',
      },
      settingsOf(tuning, acceptsDataLoss),
      {
        report: onReport,
        fail: onFailure,
        onTiering: ({ event, what }) => onReport({ event, what }),
      },
    )
    const groups = new GroupCoordinator({
      storage: engine,
      clock,
      random,
      configs: brokerConfigs({
        'offsets.topic.num.partitions': String(tuning.offsetsPartitions),
        'group.min.session.timeout.ms': '1',
      }),
      bounds: {
        rewriteBytesMin: tuning.offsetsRewriteBytesMin,
        rewriteBatchBytes: tuning.offsetsRewriteBatchBytes,
        segmentBytes: tuning.offsetsSegmentBytes,
        recentMax: 0,
      },
      onReport: what => onReport({ event: what.includes('are lost') ? 'damage' : 'groups' }),
      onFatal: error => onFailure(error as Error),
    })
    const forwarder = new RequestForwarder({
      storage: engine,
      clock,
      groups,
      calls: null,
      handleHere: () => invariant(false, 'this simulator uses no queues or schedules'),
    })
    const producerIds = new ProducerIdAllocator(engine)
    const markers = new MarkerWriter({ storage: engine, groups })
    const transactions = new TransactionCoordinator({
      storage: engine,
      clock,
      configs: brokerConfigs({
        'transaction.state.log.num.partitions': String(tuning.offsetsPartitions),
      }),
      bounds: {
        rewriteBytesMin: tuning.offsetsRewriteBytesMin,
        rewriteBatchBytes: tuning.offsetsRewriteBatchBytes,
      },
      producerIds,
      markers,
      forwarder,
      onReport: what => onReport({ event: what.includes('are lost') ? 'damage' : 'groups' }),
      onFatal: error => onFailure(error as Error),
    })
    const coordinator = new CoordinatorVerifier({ nodeId: engine.nodeId, clock, transactions, forwarder })
    const verifier = fromAfar(coordinator, clock, random)
    const appends = new TransactionalAppends({ verifier, markers, clock, storage: engine })
    const leftOpen = new DanglingTransactions({
      storage: engine,
      clock,
      markers,
      transactions,
      forwarder,
      onEvent: event => onReport({ event: event.event, ...('outcome' in event ? { what: event.outcome } : {}) }),
      fail: error => onFailure(error as Error),
    })
    let text: TextService | null = null
    const close = async () => {
      await text?.close()
      leftOpen.close()
      await transactions.close()
      await groups.close()
      await engine.close()
    }
    return {
      storage: engine,
      metadata: () => engine.node.metadata,
      backups: engine.backups,
      groups,
      transactions,
      verifier,
      appends,
      get text() {
        text ??= textService(
          engine,
          { groups, transactions, producerIds, verifier, forwarder, transactionalAppends: appends },
          { clock, random, onFailure },
        )
        return text
      },
      close,
    }
  }
}

function textService(
  engine: Engine,
  deps: Pick<
    GatewayDeps,
    'groups' | 'transactions' | 'producerIds' | 'verifier' | 'forwarder' | 'transactionalAppends'
  >,
  { clock, random, onFailure }: Pick<NodeDeps, 'clock' | 'random' | 'onFailure'>,
): TextService {
  const { forwarder } = deps
  const fetchWaits = new DelayedFetches(clock)
  const routing = new StandaloneRouting({ storage: engine, clock, groups: deps.groups, fetchWaits })
  const queueStorage = new RoutedQueueStorage({ storage: engine, clock, groups: deps.groups, forwarder })
  const fail = (error: unknown) => onFailure(error as Error)
  const append: HandleSubsystemDeps['append'] = (topic, partition, records) =>
    routing.append(topic, partition, records, clock.nowMs(), true)
  const shared = {
    storage: engine,
    clock,
    random,
    compute: inlineCompute,
    configs: defaults,
    forwarder,
    append,
    report: () => {},
    onFault: fail,
    onFatal: fail,
  }
  const nodeQueues = new QueueSubsystem({
    ...shared,
    queueStorage: queueStorage,
    createTopic: (name, configs) => gateway.createTopic(name, { configs }),
  })
  const handles = new HandleSubsystem({ ...shared, queues: nodeQueues })
  const gatewayDeps: GatewayDeps = {
    ...deps,
    queueStorage,
    queues: nodeQueues.share,
    shareSessions: nodeQueues.shareSessions,
    nodeQueues,
    handles,
    schedules: new ScheduleSubsystem({ ...shared, askIfOver: (...job) => handles.watch(...job, 0) }),
    deduplicator: new Deduplicator({ ...shared, unfinished: handles }),
    served: [],
    storage: engine,
    clock,
    configs: defaults,
    access: allowAll,
    trail: null,
    origin: internalOrigin,
    acls: new AclAuthorizer(engine.security, defaults.settings.access),
    routing,
    fetchSessions: new FetchSessions(clock, random, 1),
    readReferrals: new ReadReplicaSelector(clock),
    produceOrders: new ProduceOrderGuards(clock),
    fetchWaits,
    adminChanges: new AdminChangeQueue(clock),
    topicMaker: new TopicCreator(engine, defaults),
    compute: inlineCompute,
    onFault: fail,
    onFatal: fail,
  }
  const gateway: Gateway = new Gateway(gatewayDeps, 'simulated')
  return new TextService({
    gateway,
    clock,
    nodeId: engine.nodeId,
    clusterId: engine.clusterId,
    raft: () => engine.raft,
    address: () => 'simulated',
  })
}

export function settingsOf(tuning: NodeTuning, acceptDataLoss: boolean): EngineSettings {
  return {
    log: {
      journal: {
        fileBytes: tuning.journalFileBytes,
        firstFileBytes: tuning.journalFirstFileBytes,
        bytesMax: tuning.journalBytes,
        sparesMax: 4,
        groupBytesMax: tuning.groupBytesMax,
        markDelayMs: tuning.markDelayMs,
        pace: tuning.commitPace,
      },
      cacheBytes: tuning.cacheBytes,
      flush: {
        runBytes: tuning.flushRunBytes,
        runBytesMax: tuning.flushRunBytesMax,
        thinBytes: tuning.flushThinBytes,
        idleMs: tuning.flushIdleMs,
      },
      straight:
        tuning.straightBytesMin > 0
          ? {
              bytesMin: tuning.straightBytesMin,
              runBytesMax: tuning.flushRunBytesMax,
              waitingBytesMin: 0,
              inCluster: tuning.clusterWritesOnce === true,
            }
          : null,
      openFilesMax: tuning.openFilesMax,
      acceptDataLoss,
      wipesMemory: true,
      readAhead: tuning.readAhead,
    },
    retentionCheckMs: tuning.retentionCheckMs,
    compaction: tuning.compaction ?? { ...compactionSettings, isOn: false },
    ...(tuning.tiering === undefined ? {} : { tiering: tuning.tiering }),
    erasure: tuning.eraseWithinMs === undefined ? undefined : { withinMs: tuning.eraseWithinMs },
    producerIdExpirationMs: dayMs,
    topicSettings: configs =>
      topicSettings(
        tuning.isRelaxedByDefault === true
          ? relaxedDefaults
          : tuning.eraseWithinMs === undefined
            ? defaults
            : erasingDefaults,
        tuning.isStoredByDefault === true ? new Map([['tidelog.flush', 'store'], ...configs]) : configs,
      ),
  }
}

/** Delays the verifier's responses as if it were on another node, so that a transaction may end meanwhile. */
function fromAfar(coordinator: TransactionVerifier, clock: Clock, random: Random): TransactionVerifier {
  return {
    async verify(question) {
      const answer = await coordinator.verify(question)
      await sleep(clock, (random.bytes(1)[0] as number) / 50)
      return answer
    },
  }
}

/** A `Compute` that imitates a worker thread: jobs take virtual time and run one at a time. */
export function simulatedCompute(clock: Clock, random: Random): Compute {
  let before: Promise<unknown> = Promise.resolve()
  const later = <T>(job: () => Promise<T>): Promise<T> => {
    const done = before
      .catch(() => {})
      .then(() => sleep(clock, (random.bytes(1)[0] as number) / 50))
      .then(job)
    before = done
    return done
  }
  return {
    decompress: (codec, bytes, bytesMax) => later(() => inlineCompute.decompress(codec, bytes, bytesMax)),
    timesOf: (...job) => later(() => inlineCompute.timesOf(...job)),
    compress: (codec, level, bytes) => later(() => inlineCompute.compress(codec, level, bytes)),
    schemaWork: (_user, name, job) => later(async () => schemaJobs[name](job as never) as never),
    // Compaction has its own thread in production. Here all jobs share one queue.
    ...compactionInPlace(codecs, later),
  }
}

/** A stand-in for the parsers. The schema `b after a` is compatible only with the one that begins with `a`. */
const schemaJobs: SchemaJobs = {
  recordsAmong: ({ text, names }) => names.filter(name => text.includes(name)),
  identify: ({ source: { text } }) => ({ hash: text, text, problem: null }),
  conflicts: ({ reader, writer }) => (reader.text.endsWith(` after ${writer.text.split(' ')[0]}`) ? [] : ['not next']),
  convert: ({ source }) => source.text,
  serialize: () => ({ encoded: [], problem: 'the simulator encodes no values' }),
}

/** Only the codecs that are built into Node. */
export const codecs: Codecs = {
  decompress(codec, bytes, bytesMax) {
    if (codec === 'none') return bytes
    if (codec === 'gzip') return gunzipSync(bytes, { maxOutputLength: bytesMax })
    if (codec === 'zstd') return zstdDecompressSync(bytes, { maxOutputLength: bytesMax })
    throw new TidelogError('CORRUPT', `the simulator makes no ${codec}`)
  },

  compress(codec, level, bytes) {
    if (codec === 'gzip') return gzipSync(bytes, { level: level ?? -1 })
    if (codec === 'zstd') return zstdCompressSync(bytes)
    throw new TidelogError('CORRUPT', `the simulator makes no ${codec}`)
  },
}

/** Runs jobs synchronously on the main thread, so that a seed always gives the same run. */
const inlineCompute: Compute = {
  async decompress(codec, bytes, bytesMax) {
    return codecs.decompress(codec, flattenRope(bytes), bytesMax)
  },

  async timesOf(codec, bytes, stated, bytesMax) {
    return timesOfRecords(stated, ropeOf(codecs.decompress(codec, flattenRope(bytes), bytesMax)), 0)
  },

  async compress(codec, level, bytes) {
    return codecs.compress(codec, level, flattenRope(bytes))
  },

  ...compactionInPlace(codecs),
}
