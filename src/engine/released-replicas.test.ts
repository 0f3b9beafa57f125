/** Segments that the archive has, and the disk of a node by itself: files go after the release, also over kills, and never come to be missing. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../base/ids.ts'
import { mortalClock, startNode, type TestNode } from '../broker/testing/engine-broker.ts'
import { batchOf } from '../broker/testing/test-broker.ts'
import { isReleased, isUploaded, type Partition, type Segment } from '../chain/segment.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { folderOfPartition } from '../log/disk/paths.ts'
import { readBatchHeaderOfRope } from '../wire/record-batch.ts'

const configs = new Map([['file.delete.delay.ms', '0']])

function batch(value: string) {
  const bytes = batchOf([value])
  const header = readBatchHeaderOfRope(bytes)
  assert.ok(header !== null)
  return { header, bytes }
}

class OneNode {
  disk = new MemoryDisk()
  node!: TestNode
  #life = mortalClock()

  async start(): Promise<this> {
    this.#life = mortalClock()
    this.node = await startNode(this.disk, { clock: this.#life.clock })
    return this
  }

  async killAndStart(): Promise<void> {
    this.#life.end()
    this.disk = this.disk.kill()
    await this.start()
  }

  get topic() {
    return this.node.engine.topicByName('history')!
  }

  get partition() {
    return this.topic.partitions[0]!
  }

  get record(): Partition {
    return this.node.engine.node.metadata.partition({ topicId: this.topic.id, index: 0 })!
  }

  get folder(): string {
    return folderOfPartition(this.topic.id, 0)
  }

  files(): Promise<string[]> {
    return this.disk.list(this.folder)
  }

  /** Three sealed segments of one record each, with their seal files. */
  async fill(): Promise<void> {
    await this.node.engine.createTopic({ name: 'history', partitions: 1, replicationFactor: 1, configs })
    for (const value of ['a', 'b', 'c']) {
      await this.partition.append(batch(value), -1)
      await this.node.engine.seal(this.topic.id, 0)
    }
    await until(async () => (await this.files()).filter(name => name.endsWith('.seal')).length === 3)
  }

  /** As an uploader and local retention do. */
  async archive(at: number, isReleased: boolean): Promise<void> {
    const segment = this.record.chain[at] as Segment
    const { base, end, bytes: length, checksum: crc } = segment
    const range = { object: `p1-1-${at}`, position: 64, length, base, end: end as Offset, crc, etag: '' }
    const about = () => ({ topicId: this.topic.id, partition: 0, version: this.record.version, segment: segment.id })
    const { node } = this.node.engine
    assert.ok((await node.propose({ do: 'setArchived', ...about(), archive: [range] })).ok)
    if (isReleased) assert.ok((await node.propose({ do: 'releaseCopies', ...about() })).ok)
  }
}

async function until(isTrue: () => Promise<boolean> | boolean): Promise<void> {
  while (!(await isTrue())) await new Promise(resolve => setImmediate(resolve))
}

const ofSegment = (names: readonly string[], { id }: Segment) => names.filter(name => name.includes(`.${id}.`))

describe('the local files of a segment that has moved to tiered storage', () => {
  it('are deleted, and the log stays readable and writable, also after a restart', async () => {
    const one = await new OneNode().start()
    await one.fill()
    const [first, second] = one.record.chain as [Segment, Segment]
    await one.archive(0, true)
    await until(async () => ofSegment(await one.files(), first).length === 0)
    assert.equal(ofSegment(await one.files(), second).length, 2)
    for (const isRestarted of [false, true]) {
      if (isRestarted) await one.killAndStart()
      assert.ok(isReleased(one.record.chain[0]!))
      const limit = one.node.engine.node.partitions.readLimit({ topicId: one.topic.id, index: 0 }, 0 as Offset)
      assert.deepEqual(limit, { kind: 'archived', segment: first.id, end: 1, holders: [] })
      const read = await one.partition.read({ from: 1 as Offset, bytesMax: 1000, minOne: true })
      assert.equal(read.error, 'NONE')
      assert.ok(read.records.length > 0)
      assert.equal((await one.partition.append(batch('more'), -1)).error, 'NONE')
    }
    await one.node[Symbol.asyncDispose]()
  })

  it('are deleted at the next start if the node was killed before it deleted them', async () => {
    const one = await new OneNode().start()
    await one.fill()
    const [first] = one.record.chain as [Segment]
    const kept = new Map<string, Buffer>()
    for (const name of ofSegment(await one.files(), first))
      kept.set(name, await read(one.disk, `${one.folder}/${name}`))
    await one.archive(0, true)
    await until(async () => ofSegment(await one.files(), first).length === 0)
    // All of it is there again, then only its seal file: removals are done one after the other.
    for (const names of [[...kept.keys()], [...kept.keys()].filter(name => name.endsWith('.seal'))]) {
      for (const name of names) await write(one.disk, `${one.folder}/${name}`, kept.get(name)!)
      await one.killAndStart()
      await until(async () => ofSegment(await one.files(), first).length === 0)
      assert.ok(isReleased(one.record.chain[0]!))
    }
    await one.node[Symbol.asyncDispose]()
  })

  it('can be lost after the upload without a gap, because the object store has the records', async () => {
    const one = await new OneNode().start()
    await one.fill()
    const [first, second] = one.record.chain as [Segment, Segment]
    await one.archive(0, false)
    await one.node[Symbol.asyncDispose]()
    one.disk = one.disk.kill()
    for (const segment of [first, second]) {
      for (const name of ofSegment(await one.files(), segment)) await one.disk.remove(`${one.folder}/${name}`)
    }
    await one.start()
    assert.ok(isUploaded(one.record.chain[0]!))
    const at = (offset: number) =>
      one.node.engine.node.partitions.readLimit({ topicId: one.topic.id, index: 0 }, offset as Offset).kind
    assert.deepEqual([at(0), at(1), at(2)], ['archived', 'here', 'here'])
    const damaged = await one.partition.read({ from: 1 as Offset, bytesMax: 1000, minOne: true })
    assert.equal(damaged.error, 'CORRUPT_MESSAGE', 'what only the disk had is one')
    await one.node[Symbol.asyncDispose]()
  })
})

async function read(disk: MemoryDisk, path: string): Promise<Buffer> {
  const file = await disk.open(path, 'read')
  const bytes = Buffer.alloc(await file.size())
  await file.read(bytes, 0)
  await file.close()
  return bytes
}

async function write(disk: MemoryDisk, path: string, bytes: Buffer): Promise<void> {
  const file = await disk.open(path, 'create')
  await file.write([bytes], 0)
  await file.sync()
  await file.close()
}
