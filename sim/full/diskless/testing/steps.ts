/** Test helpers for the simulated cluster of `sim/full/diskless/fixture.ts`. Records go to partition 0. */
import assert from 'node:assert/strict'
import type { NodeId, Offset } from '../../../../src/base/ids.ts'
import { flattenRope } from '../../../../src/base/rope.ts'
import type { DisklessJournal } from '../../../../src/cluster/diskless-journals.ts'
import { loadIdentity, type NodeIdentity } from '../../../../src/cluster/identity.ts'
import type { ReadOutcome } from '../../../../src/engine/api/storage.ts'
import type { Engine } from '../../../../src/engine/engine.ts'
import { MemoryDisk } from '../../../../src/io/testing/disk.ts'
import { FileSystem } from '../../../../src/io/testing/file-system.ts'
import { restoreDisk } from '../../../../src/restore/from-store/restoring.ts'
import type { DisklessFixture } from '../fixture.ts'

export const journalOf = ({ run }: DisklessFixture) =>
  [...(run.metadata?.journals.records.values() ?? [])][0] as DisklessJournal

export const engineOf = ({ run }: DisklessFixture, nodeId: number) => run.machine(nodeId).incarnation?.engine as Engine

export const openSegment = ({ run }: DisklessFixture, topic: string) =>
  run.metadata?.topicNamed(topic)?.partitions[0]?.chain.at(-1)

export async function appendAll(ground: DisklessFixture, topic: string, letters: string): Promise<void> {
  for (const letter of letters) await ground.finish(ground.append(topic, 0, `<${letter}>`))
}

/** Creates a single-partition topic with `tidelog.flush=store`, whose writer is `nodeId`. */
export async function createAt(ground: DisklessFixture, name: string, nodeId: NodeId): Promise<void> {
  const spec = { name, partitions: 1, replicationFactor: 1, configs: new Map([['tidelog.flush', 'store']]) }
  const created = await ground.finish(engineOf(ground, nodeId).createTopic({ ...spec, assignments: [[nodeId]] }))
  assert.equal(created.error, 'NONE')
}

export async function setFlush(ground: DisklessFixture, name: string, flush: string): Promise<void> {
  const topic = ground.run.metadata?.topicNamed(name)
  assert.ok(topic !== undefined)
  const configs = new Map(topic.configs).set('tidelog.flush', flush)
  assert.equal(await ground.finish(engineOf(ground, 1).configureTopic(topic.id, topic.version, configs)), 'NONE')
  await ground.run.pass(1000)
}

/** Restores the cluster from the object store onto a new disk, while the old nodes keep running. */
export async function restore(ground: Pick<DisklessFixture, 'run' | 'bucket' | 'finish'>, acceptDataLoss = false) {
  const { run, bucket } = ground
  const files = new FileSystem()
  const disk = new MemoryDisk({ files, prng: run.prng.fork() })
  const io = { store: bucket.connect(), disk, random: run.prng.fork(), nowMs: run.scheduler.wallMs, warn: () => {} }
  const { topics } = await ground.finish(restoreDisk({ ...io, acceptDataLoss }, run.clusterId, 1 as NodeId))
  const start = async () => {
    for (const nodeId of run.nodeIds) run.kill(nodeId)
    run.forgetMetadata()
    run.machine(1).adopt(files, (await loadIdentity(disk)) as NodeIdentity)
    run.machine(1).hasJoined = false
    for (const nodeId of [2, 3]) await run.format(nodeId, 'joins')
    for (const nodeId of run.nodeIds) run.start(nodeId)
  }
  return { topics, start }
}

export function batchAt(ground: DisklessFixture, topic: string, from: number): Promise<ReadOutcome | undefined> {
  const request = { from: from as Offset, bytesMax: 1, minOne: true }
  return ground.finish(Promise.resolve(ground.partition(topic)?.read(request)))
}

const readAttemptsMax = 60

/**
 * Returns one character for each offset: the letter of a value like `<a>`, or a question mark. Retries failed reads as
 * a consumer does.
 */
export async function valuesOf(ground: DisklessFixture, topic: string): Promise<string> {
  await ground.run.until(() => ground.partition(topic) !== undefined, 60_000)
  const end = ground.partition(topic)?.highWatermark ?? 0
  let text = ''
  for (let attempts = 0; text.length < end; ) {
    const read = await batchAt(ground, topic, text.length)
    if (read === undefined || read.error === 'KAFKA_STORAGE_ERROR') {
      assert.ok(++attempts < readAttemptsMax, `offset ${text.length} cannot be read`)
      await ground.run.pass(1000)
    } else text += /<(\w)>/.exec(flattenRope(read.records).toString('latin1'))?.[1] ?? '?'
  }
  return text
}
