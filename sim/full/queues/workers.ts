/** Clients that take jobs: workers that use the service at any node, and Kafka's share consumers. Both stall and die now and then. */

import { gunzipSync } from 'node:zlib'
import type { Prng } from '../../../src/base/prng.ts'
import { flattenRope, ropeOf } from '../../../src/base/rope.ts'
import { parseReceipt } from '../../../src/services/queues/leaders/messages.ts'
import type { Acknowledgement } from '../../../src/services/queues/model/api.ts'
import { queuesOf } from '../../../src/services/queues/service.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { sharingJobsMax } from '../../../src/wire/queue-frames.ts'
import { batchHeaderBytes, codecMask, readBatchHeader } from '../../../src/wire/record-batch.ts'
import { type KafkaRecord, readRecords } from '../../../src/wire/records.ts'
import { orNull } from '../kafka-client.ts'
import { groupId, jobsTopic, type QueueContext } from './context.ts'
import type { Delivery, End } from './oracle.ts'

const againMs = 100
const waitMs = 400
/** The wire values of the acknowledge types. */
const shareTypes = { accept: 1, release: 2, reject: 3 } as const

type Lock = Omit<Delivery, 'heldUntilMs' | 'end'>

export async function work(ground: QueueContext, prng: Prng): Promise<void> {
  while (!ground.isOver) {
    while (ground.isResting) await ground.run.sleep(againMs / 5)
    const taken = await take(ground, prng.pick([1, 3, 10]))
    const handling = taken.map(({ receipt, delivery }) => handle(ground, prng, receipt, delivery))
    await Promise.race([Promise.all(handling), ground.run.sleep(againMs)])
  }
}

/** Runs one quick job at a time, and runs on while its acceptances wait for a sync, as `tidelog/queue` does. */
export async function workWithSharedSyncs(ground: QueueContext, prng: Prng, worker: string): Promise<void> {
  const unconfirmed = new Set<Promise<unknown>>()
  const accept = async (receipt: string, end: End) => {
    for (; !ground.isOver; await ground.run.sleep(againMs)) {
      const error = await acknowledge(ground, { receipt, type: 'accept' }, true)
      if (error === 'NONE') end.confirmedMs = ground.nowMs
      if (error === 'NONE' || error === 'INVALID_RECORD_STATE') return
    }
  }
  while (!ground.isOver) {
    while (unconfirmed.size >= sharingJobsMax) await Promise.race(unconfirmed)
    for (const { receipt, delivery } of await take(ground, 1)) {
      await ground.run.sleep(prng.float() / 2)
      delivery.sharingWorker = worker
      const accepting: Promise<unknown> = accept(receipt, letGo(ground, delivery, 'accept')).then(() =>
        unconfirmed.delete(accepting),
      )
      if (unconfirmed.add(accepting).size === sharingJobsMax) ground.count('workers that wait for a shared sync')
    }
  }
}

async function take(ground: QueueContext, recordsMax: number) {
  // Records deliveries at the node, so that those with a lost response count too.
  const taken = await ground.throughGateway('take', async gateway => {
    const askedMs = ground.nowMs
    const outcome = await queuesOf(gateway).take({ groupId, topic: jobsTopic, recordsMax, waitMs })
    if (outcome.error !== 'NONE') return null
    return outcome.records.map(record => {
      const { receipt, partition, deliveryCount: count } = record
      const { ownerEpoch = null, lockId = null } = parseReceipt(receipt) ?? {}
      const lock = { ...ground.stored(partition, record), askedMs, lockedMs: ground.nowMs, ownerEpoch, lockId, count }
      return { receipt, delivery: deliver(ground, lock) }
    })
  })
  if (taken === null) await ground.run.sleep(againMs)
  return taken ?? []
}

async function acknowledge(ground: QueueContext, acknowledgement: Acknowledgement, mayWait: boolean) {
  const outcome = await ground.throughGateway(acknowledgement.type, gateway =>
    queuesOf(gateway).acknowledge(groupId, jobsTopic, [acknowledgement], mayWait),
  )
  const error = outcome?.error === 'NONE' ? outcome.results[0]?.error : outcome?.error
  ground.count(`${acknowledgement.type}: ${error ?? 'no response'}`)
  return error
}

async function handle(ground: QueueContext, prng: Prng, receipt: string, delivery: Delivery): Promise<void> {
  const { lockMs } = ground.plan
  const send = async (type: End['type'] | 'renew', delayMs?: number) => {
    const acknowledgement = { receipt, type, ...(delayMs === undefined ? {} : { delayMs }) }
    return (await acknowledge(ground, acknowledgement, delivery.job.serial % 2 === 0)) === 'NONE'
  }
  const manner = drawManner(ground, prng)
  if (manner === 'dies') return
  for (let left = manner === 'renews' ? 3 : 0; left > 0; left--) {
    await ground.run.sleep(lockMs / 2)
    const sentMs = ground.nowMs
    if (await send('renew')) delivery.heldUntilMs = sentMs + lockMs
  }
  await ground.run.sleep((manner === 'stalls' ? 2 * lockMs : 30) * prng.float())
  const type = drawEnd(ground, prng, delivery)
  const delayMs = type === 'release' && prng.chance(0.3) ? prng.between(0, 800) : undefined
  const end = letGo(ground, delivery, type, delayMs)
  if (await send(type, delayMs)) end.confirmedMs = ground.nowMs
}

/**
 * Runs a share consumer. Each of its sessions covers one partition at one leader, and ends with a final request or the
 * consumer's death.
 */
export async function consumeShare(ground: QueueContext, prng: Prng, name: string): Promise<void> {
  for (let number = 0; !ground.isOver; number++) {
    const partition = prng.between(0, ground.plan.partitions)
    if (!ground.isResting) await orNull(shareSession(ground, prng, `${name}-${number}`, partition))
    await ground.run.sleep(againMs)
  }
}

async function shareSession(ground: QueueContext, prng: Prng, memberId: string, partition: number): Promise<void> {
  const { client, run } = ground
  const node = await client.findLeader(jobsTopic, partition)
  const incarnation = run.machines.get(node)?.incarnation
  const topic = incarnation?.engine?.topicByName(jobsTopic)
  const log = topic?.partitions[partition]
  if (topic === undefined || log === undefined) return
  const topics = <B>(acknowledgementBatches: B[]) => [
    { topicId: topic.id, partitions: [{ partitionIndex: partition, acknowledgementBatches }] },
  ]
  // The protocol does not tell a share consumer the owner epoch.
  const owner = () => incarnation?.broker?.queues.loaded.find(groupId, log)?.ownerEpoch ?? null
  let epoch = 0
  const session = () => ({ groupId, memberId, shareSessionEpoch: epoch++ })
  for (let left = prng.between(1, 5); left > 0 && !ground.isOver && !ground.isResting; left--) {
    const askedMs = ground.nowMs
    const ownerBefore = owner()
    const limits = { maxWaitMs: waitMs, minBytes: 1, maxRecords: 3, batchSize: 3, shareAcquireMode: prng.between(0, 2) }
    const request = { ...session(), ...limits, topics: topics([]), forgottenTopicsData: [] }
    const fetched = await client.call(node, apis.shareFetch, 2, request)
    const found = fetched.responses[0]?.partitions[0]
    if (fetched.errorCode !== 0 || (found?.errorCode ?? 0) !== 0) return
    const records = recordsIn(flattenRope(found?.records ?? ropeOf()))
    const lock = {
      askedMs,
      lockedMs: ground.nowMs,
      ownerEpoch: owner() === ownerBefore ? ownerBefore : null,
      lockId: null,
    }
    const deliveries: Delivery[] = []
    for (const { firstOffset, lastOffset, deliveryCount: count } of found?.acquiredRecords ?? []) {
      const acquired = records.filter(({ offset }) => firstOffset <= offset && offset <= lastOffset)
      if (acquired.length <= lastOffset - firstOffset)
        return run.broken('acquired without a record', `${partition}/${firstOffset} to ${lastOffset}`)
      for (const record of acquired)
        deliveries.push(deliver(ground, { ...ground.stored(partition, record), ...lock, count }))
    }
    if (deliveries.length === 0) continue
    const manner = drawManner(ground, prng)
    if (manner === 'dies') return
    if (manner === 'renews') {
      // Instead of renewing, a share consumer closes its session while it still holds the records.
      for (const delivery of deliveries) delivery.heldUntilMs = ground.nowMs
      break
    }
    await run.sleep((manner === 'stalls' ? 2 * ground.plan.lockMs : 30) * prng.float())
    const ends = deliveries.map(delivery => letGo(ground, delivery, drawEnd(ground, prng, delivery)))
    const batches = deliveries.map(({ offset }, i) => ({
      firstOffset: offset,
      lastOffset: offset,
      acknowledgeTypes: [shareTypes[ends[i]!.type]],
    }))
    const told = await client.call(node, apis.shareAcknowledge, 2, { ...session(), topics: topics(batches) })
    if (told.errorCode !== 0 || told.responses[0]?.partitions[0]?.errorCode !== 0) return
    for (const end of ends) end.confirmedMs = ground.nowMs
    ground.count('acknowledged by share consumers', ends.length)
  }
  await client.call(node, apis.shareAcknowledge, 2, { groupId, memberId, shareSessionEpoch: -1, topics: [] })
}

function recordsIn(bytes: Buffer): KafkaRecord[] {
  const records: KafkaRecord[] = []
  for (let at = 0; at < bytes.length; ) {
    const header = readBatchHeader(bytes, at)
    const body = bytes.subarray(at + batchHeaderBytes, at + header.bytes)
    records.push(...readRecords(header, ropeOf((header.attributes & codecMask) === 0 ? body : gunzipSync(body))))
    at += header.bytes
  }
  return records
}

function deliver(ground: QueueContext, lock: Lock): Delivery {
  const delivery = { ...lock, heldUntilMs: lock.askedMs + ground.plan.lockMs, end: null }
  ground.oracle.deliveries.push(delivery)
  ground.count(lock.count === 1 ? 'first deliveries' : 'later deliveries')
  if (lock.job.dueMs > 0) ground.count('delayed deliveries')
  return delivery
}

function letGo(
  ground: QueueContext,
  delivery: Delivery,
  type: End['type'],
  delayMs = delivery.job.backoffMs ?? ground.plan.backoffMs,
): End {
  delivery.heldUntilMs = Math.min(delivery.heldUntilMs, ground.nowMs)
  delivery.end = { type, sentMs: ground.nowMs, delayMs, confirmedMs: null }
  return delivery.end
}

function drawManner({ isDraining }: QueueContext, prng: Prng) {
  return isDraining || prng.chance(0.85) ? 'prompt' : prng.pick(['dies', 'stalls', 'renews'] as const)
}

/** Draws how a worker acknowledges a delivery. Every twelfth job always fails. */
function drawEnd({ isDraining }: QueueContext, prng: Prng, { job }: Delivery): End['type'] {
  if (isDraining) return 'accept'
  if (job.serial % 12 === 5 || prng.chance(0.15)) return 'release'
  return prng.chance(0.08) ? 'reject' : 'accept'
}
