/** Clients that add jobs. A job's value is its serial number. */

import { gzipSync } from 'node:zlib'
import type { Prng } from '../../../src/base/prng.ts'
import { withJobOptions } from '../../../src/services/queues/model/job-options.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import type { JobOptions } from '../../../src/wire/job-options.ts'
import { delayHeader } from '../../../src/wire/queue-frames.ts'
import type { ProducerIdentity } from '../../transactions/env.ts'
import { orNull } from '../kafka-client.ts'
import { KafkaServer } from '../transactions.ts'
import { jobsTopic, type QueueContext } from './context.ts'
import type { Job } from './oracle.ts'

const transactionTimeoutMs = 2_000
const gzip = { codec: 'gzip', compress: (records: Buffer) => gzipSync(records) } as const

export async function addJobs(ground: QueueContext, prng: Prng): Promise<void> {
  while (!ground.isDraining) {
    await addBatch(ground, prng)
    await ground.run.sleep(300 * prng.float())
  }
}

export async function addBatch(ground: QueueContext, prng: Prng, key?: string): Promise<void> {
  const { jobs, records } = drawJobs(ground, prng, 0, key)
  const partition = prng.between(0, ground.plan.partitions)
  const added = await ground.throughGateway('add', gateway => gateway.produce(jobsTopic, partition, records))
  if (added?.error === 'NONE') for (const job of jobs) job.addedMs = ground.nowMs
  if (added?.error === 'NONE') ground.count('jobs added', records.length)
}

/** Adds jobs in transactions. Each is committed, aborted, or left open while the producer reinitializes. */
export async function addJobsInTransactions(ground: QueueContext, prng: Prng): Promise<void> {
  const server = new KafkaServer(ground.client)
  const transactionalId = 'adder'
  let self: ProducerIdentity['self'] | null = null
  for (; !ground.isDraining; await ground.run.sleep(400 * prng.float())) {
    const known: ProducerIdentity['self'] | null =
      self ?? identityIn(await orNull(server.init(transactionalId, transactionTimeoutMs)))
    self = null
    if (known === null) continue
    const who: ProducerIdentity = { transactionalId, self: known, version: 2 }
    const { jobs, records } = drawJobs(ground, prng, Number.POSITIVE_INFINITY)
    const batch = buildBatch(records, {
      ...known,
      ...(prng.chance(0.3) ? { compression: gzip } : {}),
      baseSequence: 0,
      baseTimestamp: ground.run.scheduler.wallMs,
      transactional: true,
    })
    const error = await orNull(server.produce(who, jobsTopic, prng.between(0, ground.plan.partitions), batch))
    await ground.run.sleep(100 * prng.float())
    if (error !== 'NONE' || prng.chance(0.1)) continue
    const isCommit = prng.chance(0.6)
    if (isCommit) for (const job of jobs) job.visibleFromMs = ground.nowMs
    self = identityIn(await orNull(server.end(who, isCommit)))
    if (self !== null) ground.count(isCommit ? 'transactions committed' : 'transactions aborted')
  }
}

function identityIn(response: Awaited<ReturnType<KafkaServer['init']>> | null): ProducerIdentity['self'] | null {
  return response?.error === 'NONE' ? { producerId: response.producerId, producerEpoch: response.producerEpoch } : null
}

function drawJobs(ground: QueueContext, prng: Prng, visibleFromMs: number, givenKey?: string) {
  const needsKeys = ground.plan.topicConfigs['cleanup.policy']?.includes('compact') === true
  const drawn = Array.from({ length: prng.between(1, 5) }, () => {
    const key = givenKey ?? (needsKeys || prng.chance(0.8) ? `key-${prng.between(0, 8)}` : null)
    const dueWallMs = prng.chance(0.2) ? ground.run.scheduler.wallMs + prng.between(1, 2000) : null
    const dueMs = dueWallMs === null ? 0 : ground.fromWallMs(dueWallMs)
    const options = ground.plan.hasJobOptions ? drawOptions(prng) : {}
    const job: Job = { ...options, serial: ground.oracle.jobs.length, key, dueMs, visibleFromMs }
    ground.oracle.jobs.push(job)
    const headers = dueWallMs === null ? [] : [[delayHeader, Buffer.from(String(dueWallMs))] as const]
    return {
      job,
      record: withJobOptions({
        ...options,
        key: key === null ? null : Buffer.from(key),
        value: Buffer.from(`${job.serial}`),
        headers,
      }),
    }
  })
  return { jobs: drawn.map(({ job }) => job), records: drawn.map(({ record }) => record) }
}

function drawOptions(prng: Prng): JobOptions {
  return {
    priority: prng.pick([-10, 0, 0, 1, 10]),
    attempts: prng.chance(0.3) ? prng.between(1, 7) : undefined,
    backoffMs: prng.chance(0.2) ? prng.pick([0, 400]) : undefined,
  }
}
