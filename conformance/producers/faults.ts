/** What a producer goes through: single faults, a seeded mix of them, and sequences that a mix would rarely draw. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Prng } from '../../src/base/prng.ts'
import type { SendRecord } from '../harness/protocol.ts'
import { batchBytesMax, waitMsMax } from './cluster.ts'
import type { Direction, Hold } from './network.ts'
import { newTopicName, type Producer, partitions, requestTimeoutMs } from './producer.ts'

/** Returns whether the fault was seen to happen. It waits up to `waitMs` for the producer to send what it needs. */
type Fault = (producer: Producer, prng: Prng, waitMs: number) => Promise<boolean>

/** A brief wait for a step. Some libraries take a step at once, and others only after the next one. */
const stepMs = 150

export const faults = {
  'too large record': (producer, prng, waitMs) => sendTooLarge(producer, prng.pick(partitions), waitMs),
  async 'new topic'(producer, prng, waitMs) {
    const topic = newTopicName()
    await producer.send([...producer.records(1), ...producer.records(1, { topic })], prng.between(0, 1000))
    await producer.cluster.createTopic(topic, 1)
    // Some libraries fail a send at once until the broker that they ask knows the topic.
    const records: SendRecord[] = []
    const hasArrived = () => producer.attemptsOf(records).length > 0
    for (let waitedMs = 0; waitedMs < waitMs && !hasArrived(); waitedMs += stepMs) {
      records.push(...producer.records(1, { topic }))
      await producer.send(records.slice(-1))
      await producer.waitFor(hasArrived, stepMs)
    }
    return hasArrived()
  },
  'lost response': holding('response', 0, 'cut'),
  'late response': holding('response', requestTimeoutMs - 500, 'release'),
  // The requests reach the broker after the client has given them up.
  'silent connection': holding('request', requestTimeoutMs + 500, 'cut'),
  async 'leader move'({ cluster, topic }, prng) {
    await cluster.moveLeader(topic, prng.pick(partitions))
    return true
  },
} satisfies Record<string, Fault>

export type FaultName = keyof typeof faults
export const faultNames = Object.keys(faults) as FaultName[]

async function sendTooLarge(producer: Producer, partition: number, waitMs: number): Promise<boolean> {
  const records = producer.records(1, { partition, valueBytes: batchBytesMax })
  await producer.send(records, waitMs)
  return producer.attemptsOf(records).some(({ response }) => response?.error === 'MESSAGE_TOO_LARGE')
}

function holding(direction: Direction, heldMsMin: number, end: 'cut' | 'release'): Fault {
  return async (producer, prng, waitMs) => {
    const hold = producer.hold(direction)
    const hasBegun = await producer.waitFor(() => hold.hasBegun, waitMs)
    if (hasBegun) await sleep(heldMsMin + prng.between(0, 1000))
    hold[end]()
    return hasBegun
  }
}

/**
 * Four callers share the producer until `work` is done. A send has one or two partitions, and now and then many records.
 * Some have a deadline, which can pass while the records are queued, in flight, or waiting for a retry.
 */
export async function underLoad<T>(producer: Producer, prng: Prng, work: Promise<T>): Promise<T> {
  let isDone = false
  const call = async (own: Prng) => {
    while (!isDone) {
      const some = () => producer.records(own.pick([1, 1, 1, 2, 3, 20]), { partition: own.pick(partitions) })
      const deadlineMs = own.chance(0.3) ? own.pick([2, 20, 500, requestTimeoutMs + 200]) : undefined
      await producer.send(own.chance(0.3) ? [...some(), ...some()] : some(), 500, deadlineMs)
      await sleep(own.between(0, 200))
    }
  }
  const done = work.finally(() => {
    isDone = true
  })
  const [result] = await Promise.all([done, ...[1, 2, 3, 4].map(() => call(prng.fork()))])
  return result
}

/** Eight overlapping faults. Returns those that happened, because a fault can leave a library unable to send. */
export async function mix(producer: Producer, prng: Prng, names = drawNames(prng)): Promise<FaultName[]> {
  const running = Array.from({ length: 8 }, async () => {
    const own = prng.fork()
    const name = own.pick(names)
    await sleep(own.between(0, 6000))
    return (await faults[name](producer, own, requestTimeoutMs)) ? [name] : []
  })
  return (await Promise.all(running)).flat()
}

/** Leaves 'too large record' out of half of the mixes, because that fault excuses some libraries' duplicates. */
const drawNames = (prng: Prng) => faultNames.filter(name => name !== 'too large record' || prng.chance(0.5))

/**
 * Makes one send fail while another waits for its topic. @platformatic/kafka then gives the waiting send its former
 * producer id, and a sequence number of the new one.
 */
export async function failWhileSendWaits(producer: Producer): Promise<FaultName[]> {
  await sendSingly(producer, 20, waitMsMax)
  const topic = newTopicName()
  await producer.send([...producer.records(1), ...producer.records(1, { topic })], stepMs)
  const tooLarge = sendTooLarge(producer, 0, waitMsMax)
  await Promise.race([tooLarge, sleep(requestTimeoutMs)])
  await sendSingly(producer, 1, stepMs)
  await producer.cluster.createTopic(topic, 1)
  assert.ok(await tooLarge, 'the broker refused no record')
  return ['new topic', 'too large record']
}

/**
 * The former leader's response is lost after the producer has gone on with the new leader. kafkajs then counts its
 * sequence back, and Java's producer retries a batch that is older than the last five.
 */
export async function loseResponseAfterMove(producer: Producer): Promise<FaultName[]> {
  await producer.cluster.moveLeader(producer.topic, 0)
  const late = await sendHeld(producer, producer.records(2))
  const records = producer.records(100)
  const lost = producer.hold('response', records)
  await producer.send(records, stepMs)
  // A broken connection to the third broker makes the library refresh its metadata.
  const other = await sendHeld(producer, producer.records(1, { partition: 2 }))
  other.cut()
  await sleep(3 * stepMs)
  late.release()
  assert.ok(await producer.waitFor(() => lost.hasBegun, waitMsMax), 'no response was lost')
  await sendSingly(producer, 10, stepMs)
  lost.cut()
  await sendSingly(producer, 20, stepMs)
  return ['leader move', 'late response', 'lost response']
}

/**
 * Makes one send fail while another's response is lost. A library then begins a new epoch without knowing whether the
 * other batch is stored.
 */
export async function loseResponseWhileSendFails(producer: Producer): Promise<FaultName[]> {
  const lost = await sendHeld(producer, producer.records(3))
  const tooLarge = sendTooLarge(producer, 1, waitMsMax)
  await Promise.race([tooLarge, sleep(requestTimeoutMs)])
  await sendSingly(producer, 2, stepMs)
  lost.cut()
  assert.ok(await tooLarge, 'the broker refused no record')
  await sendSingly(producer, 5, stepMs)
  return ['lost response', 'too large record']
}

/** Returns once the broker's response is held up. */
async function sendHeld(producer: Producer, records: readonly SendRecord[]): Promise<Hold> {
  const hold = producer.hold('response', records)
  await producer.send(records)
  assert.ok(await producer.waitFor(() => hold.hasBegun, waitMsMax), 'no response was held up')
  return hold
}

async function sendSingly(producer: Producer, count: number, waitMs: number): Promise<void> {
  for (const record of producer.records(count)) await producer.send([record], waitMs)
}
