/**
 * A program as it was written for release 715c0d3: everything that the package added since release f258459 is used once, as
 * docs/reruns.md and docs/embedding.md had it. It must compile and run against every later release, so it is never edited.
 */
import assert from 'node:assert/strict'
import { type EmbeddedBroker, startBroker } from '../../../src/index.ts'
import { type FaultKind, type FaultReport, type UnderFaultsOptions, underFaults } from '../../../src/testing.ts'

export async function program(): Promise<void> {
  await lostResponse()
  await reruns()
}

async function lostResponse(): Promise<void> {
  await using broker = await startBroker()
  const mail = await broker.queue<string>('mail', { partitions: 1, onError: () => {} })
  const rule = broker.faults.once('Produce', { loseResponse: true })
  const id: string = (await mail.add({ value: 'welcome', generateId: true })).id
  assert.deepEqual([rule.met, (await mail.info()).ready, (await mail.get(id))?.value], [1, 1, 'welcome'])
}

async function reruns(): Promise<void> {
  const kinds: FaultKind[] = ['repeated-job']
  const options: UnderFaultsOptions = { kinds, faultsMax: 1, timeoutMs: 60_000, broker: {} }
  const runs: number[] = []
  const test = async (broker: EmbeddedBroker) => {
    const mail = await broker.queue<string>('mail', { partitions: 1, backoffMs: 0, onError: () => {} })
    await mail.add({ value: 'welcome' })
    let count = 0
    const worker = mail.work(() => void count++)
    await mail.idle()
    await worker.stop()
    runs.push(count)
  }
  const { passed, notMet, notRepeated, isLimited }: FaultReport = await underFaults(test, options)
  assert.deepEqual([passed.length, notMet, notRepeated, isLimited], [1, [], [], false])
  await underFaults(test, { replay: passed[0] ?? '' })
  assert.deepEqual(runs, [1, 2, 2])
}
