import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import { dropFromStore, whyNotUntiered } from '../../broker/admin/untiering.ts'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { isReleased, isUploaded, type Segment } from '../../chain/segment.ts'
import { brokerConfigs, topicSettings } from '../../config/configs.ts'
import { type ClockTrust, sleep } from '../../io/clock.ts'
import type { MemoryDisk } from '../../io/testing/disk.ts'
import { newestMetadata } from '../../objects/cluster-kinds.ts'
import { parsePartitionKey } from '../../objects/keys.ts'
import type { Topic } from '../api/storage.ts'
import { LocalRetention } from './local-retention.ts'
import { MemoryStore, startTiered, type TieredNode, type TieredNodeOptions } from './testing/tiering.ts'
import { SegmentUploader } from './uploader.ts'

const released = (chain: readonly Segment[]) => chain.filter(isReleased).length
const noSuspect = () => assert.fail('all objects are there')
const segmentFiles = ({ files }: MemoryDisk) => files.walk('topics').filter(path => path.endsWith('.log'))

async function writeSegments(node: TieredNode, segments: number): Promise<void> {
  for (let i = 0; i < segments; i++) {
    for (let j = 0; j < 3; j++) await node.write(`${i} ${j}`, 1000)
    await node.engine.seal(node.partition.topicId, 0)
  }
}

/** A node whose archive does nothing unless it is told to. */
async function startQuiet(options: TieredNodeOptions, disk?: MemoryDisk) {
  const set = { 'remote.log.manager.task.interval.ms': '3600000' }
  const node = await startTiered(new MemoryStore(), disk, { ...options, set })
  const deps = node.engine.tiering?.deps
  assert.ok(deps)
  /** Their files are written in the background. */
  const sealed = async () => {
    const log = deps.replicas.logOf({ topicId: node.partition.topicId, index: 0 })
    while (log.flush.awaitsSeal) await sleep(machineClock, 1)
  }
  return {
    node,
    sealed,
    async upload() {
      await sealed()
      await new SegmentUploader(deps, { isOpen: () => true }).check()
    },
    release: (isInCopy: boolean, trust: ClockTrust = 'full') =>
      new LocalRetention(
        { ...deps, clock: { ...deps.clock, trust: () => trust } },
        { saysUploaded: () => isInCopy },
        noSuspect,
      ).check(),
    /** Something is done to the node as soon as the first segment was released. */
    async releaseWhile(change: () => Promise<void>) {
      let isDone = false
      const propose: typeof deps.propose = async command => {
        const outcome = await deps.propose(command)
        if (!isDone) await change()
        isDone = true
        return outcome
      }
      await new LocalRetention({ ...deps, propose }, { saysUploaded: () => true }, noSuspect).check()
    },
  }
}

describe('local retention', () => {
  const topic = { 'local.retention.ms': '0' }

  it('deletes all but the newest sealed segment from the disk, and every record stays readable', async () => {
    const node = await startTiered(new MemoryStore(), undefined, { topic })
    await writeSegments(node, 4)
    const before = await node.readAll()
    await node.until(chain => released(chain) === 3 && chain.slice(0, 4).every(isUploaded))
    const share = node.engine.tiering?.shareOf(node.partition)
    assert.deepEqual(share, { uploadedBytes: before.length, waitingBytes: 0, waitingSinceMs: null })
    const places = node.partition.segments().map(({ place }) => place)
    assert.deepEqual(places, ['store', 'store', 'store', 'both', 'disk'])
    assert.ok((await node.readAll()).equals(before))
    assert.deepEqual(node.problems, [])
    await node.engine.close()
    // The open one has no record.
    assert.equal(segmentFiles(node.disk).length, 1)
  })

  it('deletes nothing by age while the clock of the node is wrong', async () => {
    const { node, upload, release } = await startQuiet({ topic })
    await using _ = node
    await writeSegments(node, 3)
    await upload()
    await release(true, 'timeouts')
    assert.equal(released(node.chain()), 0)
    await release(true)
    assert.equal(released(node.chain()), 2)
  })

  it('keeps a segment until a metadata snapshot in the object store lists it as uploaded', async () => {
    const { node, upload, release } = await startQuiet({ topic })
    await using _ = node
    await writeSegments(node, 3)
    await release(true)
    assert.equal(released(node.chain()), 0, 'nothing is in the store')
    await upload()
    await release(false)
    assert.equal(released(node.chain()), 0)
    await release(true)
    assert.equal(released(node.chain()), 2)
  })

  it('keeps the files of a segment whose object has disappeared, until it is uploaded again', async () => {
    const store = new MemoryStore()
    await using node = await startTiered(store, undefined, { set: { 'tidelog.store.scrub.days': '0' } })
    await writeSegments(node, 4)
    const before = await node.readAll()
    await node.until(chain => chain.filter(isUploaded).length === 4)
    store.objects.delete([...store.objects.keys()].find(key => parsePartitionKey(key)?.base === 3) as string)
    // Before the repair is recorded, the release of another segment may change the partition, or a proposal may be lost.
    const propose = node.engine.node.propose.bind(node.engine.node)
    let repairs = 0
    node.engine.node.propose = async command => {
      if (command.do !== 'setArchived' || ++repairs > 2) return propose(command)
      if (repairs === 1) return propose({ ...command, version: command.version - 1 })
      throw new TidelogError('OVERLOADED', 'the outcome is unknown')
    }
    await node.configure({ 'remote.storage.enable': 'true', ...topic })
    await node.until(chain => released(chain) === 3)
    assert.deepEqual(node.problems, [
      'offsets 3 to 5 of t-0 were corrupt in the object store; they were repaired from a replica',
    ])
    const stored = await newestMetadata(store, node.engine.identity.clusterId)
    const chain = stored?.partition({ topicId: node.partition.topicId, index: 0 })?.chain
    assert.deepEqual(chain?.[1]?.archive, node.chain()[1]?.archive, 'a restore finds it')
    assert.ok((await node.readAll()).equals(before))
  })

  it('keeps local.retention.bytes on the disk', async () => {
    const { node, upload, release } = await startQuiet({ topic: { 'local.retention.bytes': '7000' } })
    await using _ = node
    await writeSegments(node, 5)
    await upload()
    await release(true)
    // A segment has a bit more than 3000 bytes: with three of them there are more than 7000 without the oldest.
    assert.equal(released(node.chain()), 2)
  })

  it('keeps everything if the topic sets no local retention', async () => {
    const { node, upload, release } = await startQuiet({})
    await using _ = node
    await writeSegments(node, 3)
    await upload()
    await release(true)
    assert.equal(released(node.chain()), 0)
  })

  for (const configs of [{ ...topic, 'remote.storage.enable': 'false' }, { 'local.retention.ms': '3600000' }, {}]) {
    it(`stops deleting once the topic configs change to ${JSON.stringify(configs)}`, async () => {
      const { node, upload, releaseWhile, release } = await startQuiet({ topic })
      await using _ = node
      await writeSegments(node, 4)
      await upload()
      await releaseWhile(() => node.configure({ 'remote.storage.enable': 'true', ...configs }))
      assert.equal(released(node.chain()), 1)
      await release(true)
      assert.equal(released(node.chain()), 1)
    })
  }

  it('never deletes the files of a corrupt segment, because its upload is incomplete', async () => {
    const { node: first, sealed } = await startQuiet({ topic: { 'remote.storage.enable': 'false' } })
    await writeSegments(first, 3)
    await sealed()
    const [path] = segmentFiles(first.disk).slice(1)
    await first.engine.close()
    first.disk.files.flip(path as string, 1500, 1)
    const { node, upload, release } = await startQuiet({}, first.kill())
    await using _ = node
    await node.configure({ 'remote.storage.enable': 'true', ...topic })
    await upload()
    assert.match(node.problems.join(), /t-0: offsets 4 to 4 are corrupt on this disk/)
    await release(true)
    assert.deepEqual(
      node.partition.segments().map(({ place }) => place),
      ['store', 'both', 'both', 'disk'],
    )
  })

  it('finishes deleting files after a kill', async () => {
    const store = new MemoryStore()
    const first = await startTiered(store, undefined, { topic, set: { 'log.segment.delete.delay.ms': '3600000' } })
    await writeSegments(first, 4)
    const before = await first.readAll()
    await first.until(chain => released(chain) === 3 && chain.slice(0, 4).every(isUploaded))
    const disk = first.kill()
    assert.equal(segmentFiles(disk).length, 4)
    const node = await startTiered(store, disk, { topic })
    assert.ok((await node.readAll()).equals(before))
    await node.engine.close()
    assert.equal(segmentFiles(disk).length, 1)
  })

  it('that has deleted files lets tiering be disabled only with remote.log.delete.on.disable=true', async () => {
    const { node, upload, release } = await startQuiet({ topic })
    await using _ = node
    await writeSegments(node, 3)
    const settings = topicSettings(brokerConfigs(), new Map())
    const refusal = (given: Record<string, string> = {}) => {
      const now = node.engine.topicByName('t')
      return now === undefined ? 'gone' : whyNotUntiered(now, settings, new Map(Object.entries(given)))
    }
    assert.equal(refusal(), null, 'nothing is there yet')
    await upload()
    await release(true)
    assert.match(refusal() ?? '', /remote.log.delete.on.disable=true/)
    assert.equal(refusal({ 'remote.log.delete.on.disable': 'true' }), null)
    await dropFromStore(node.engine.topicByName('t') as Topic)
    assert.equal(node.partition.logStartOffset, 6)
    assert.deepEqual(
      node.partition.segments().map(({ place }) => place),
      ['both', 'disk'],
    )
  })
})
