/**
 * A program as it was written for release 1db316c: everything that the package added since release bfb291b is used once, as
 * docs/queue-reference.md had it. It must compile and run against every later release, so it is never edited.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { type NamedQueue, type Queue, startBroker } from '../../../src/index.ts'
import type { EndedJob, HistoryOptions, HistoryPage } from '../../../src/queue.ts'

interface Messages {
  mail: { to: string }
  text: number
}

const waitMs = 30_000
const dayMs = 86_400_000

export async function program(): Promise<void> {
  await using broker = await startBroker()
  const settings = { partitions: 1, keepResultsMs: dayMs, keepHistory: true, onError: () => {} }
  await history(await broker.queue<Messages>('messages', { ...settings, named: true }))
  await replacements(await broker.queue('reports', { ...settings, codec: 'string', deadLetters: 'dlq.reports' }))
}

async function history(messages: NamedQueue<Messages>): Promise<void> {
  const { id } = await messages.add({ name: 'mail', value: { to: 'ada' } }, { generateId: true })
  await messages.add({ name: 'text', value: 7 })
  const worker = messages.work(
    {
      mail: job => `${job.name} to ${job.value.to}`,
      text: job => (job.attempt === 1 ? Promise.reject(new Error('no signal')) : job.value + 1),
    },
    { backoff: job => job.attempt },
  )
  assert.equal(await messages.result(id, { waitMs }), 'mail to ada')
  await messages.idle({ timeoutMs: waitMs })
  await worker.stop()

  const texts: HistoryOptions = { state: 'completed', name: 'text', max: 10, after: null }
  const page: HistoryPage<unknown> = await messages.history(texts)
  const ended: EndedJob<unknown> | undefined = page.jobs[0]
  assert.deepEqual([ended?.name, ended?.value, ended?.attempt, ended?.result], ['text', 7, 2, 8])
  assert.ok(ended?.startedAtMs && ended.startedAtMs <= ended.endedAtMs)
}

async function replacements(reports: Queue<string>): Promise<void> {
  await reports.add({ id: 'daily', value: 'first' })
  const [first] = await reports.take({ waitMs })
  await reports.add({ id: 'daily', value: 'second', ifUnfinished: 'supersede' })
  await first?.release()
  const [second] = await reports.take({ waitMs })
  assert.equal(second?.value, 'second')
  await second.postpone(dayMs)
  assert.equal((await reports.get('daily'))?.state, 'delayed')
  assert.equal(await reports.cancel('daily', { all: true }), 'cancelled')

  await reports.add({ id: 'broken', value: 'third' })
  const [third] = await reports.take({ waitMs })
  await third?.reject('no data')
  while ((await reports.info()).deadLettersWaiting > 0) await sleep(10)
  assert.equal(await reports.discardDead({ olderThanMs: dayMs }), 0)
  assert.equal(await reports.discardDead('broken'), 1)
  assert.equal(await reports.discardDead(), 0)
}
