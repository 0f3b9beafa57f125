/** Ways to measure that several workloads share. */
import { setTimeout as sleep } from 'node:timers/promises'
import { eventually } from '../../test/support/waiting.ts'
import { stepMsMax } from '../large/probe.ts'
import type { Brokers, Cost } from './brokers.ts'

/** The round with the least CPU time. The first rounds warm up the broker's compiler. */
export async function cheapest<T extends object>(
  brokers: Brokers,
  work: () => Promise<T>,
  rounds = 3,
): Promise<T & Cost> {
  const all: (T & Cost)[] = []
  while (all.length < rounds) all.push(await brokers.cost(work))
  return all.reduce((best, round) => (round.cpuMs < best.cpuMs ? round : best))
}

/** Takes a sample four times a second until the work ends. */
export async function sampled<T>(work: Promise<T>, take: () => number): Promise<[T, number[]]> {
  const samples: number[] = []
  const timer = setInterval(() => samples.push(take()), 250)
  try {
    return [await work, samples]
  } finally {
    clearInterval(timer)
  }
}

/** The samples between two shares of the run. */
export const between = (samples: readonly number[], from: number, to: number): number[] =>
  samples.slice(Math.floor(from * samples.length), Math.ceil(to * samples.length))

export async function until(what: string, holds: () => boolean, waitMs = stepMsMax): Promise<void> {
  await eventually(waitMs, what, holds, 250)
}

/** Waits until the segment files have kept their size for a while. */
export async function untilSettled(brokers: Brokers, forMs = 1500): Promise<void> {
  const dueMs = performance.now() + stepMsMax
  for (let before = -1, now = brokers.storedMb(); now !== before; [before, now] = [now, brokers.storedMb()]) {
    if (performance.now() > dueMs) throw new Error('the segment files keep changing')
    await sleep(forMs)
  }
}

/** Ends the open segments of a topic. Kafka rolls only when a record arrives, so each partition gets one, which `write` sends. */
export async function roll(brokers: Brokers, topic: string, write: () => Promise<unknown>): Promise<void> {
  await brokers.clients.alter(topic, { 'segment.ms': 1000 })
  await sleep(1500)
  await write()
}

export function expectRecords(found: number, expected: number): void {
  if (found !== expected) throw new Error(`the consumer got ${found} records of ${expected}`)
}
