/** Which starts of a node begin a new life of its cluster. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import { newestFeatureLevel } from '../base/feature-levels.ts'
import type { LogIndex, NodeId, Term } from '../base/ids.ts'
import { Prng } from '../base/prng.ts'
import type { Command } from '../cluster/commands.ts'
import { beginGenerationCommand } from '../cluster/generations.ts'
import { inGeneration, loadIdentity, type NodeIdentity, newIdentity, ofOlderState } from '../cluster/identity.ts'
import { encodeMetadata } from '../cluster/snapshot.ts'
import { id, MetadataCluster, node } from '../cluster/testing/cluster.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { beginGenerationIfNeeded, noteSegmentId } from './new-generation.ts'

const turn = () => new Promise<void>(resolve => setImmediate(resolve))

class Starting {
  readonly cluster = new MetadataCluster()
  readonly clock = new ManualClock()
  readonly proposed: Command['do'][] = []
  begun = 0
  /** Whether a majority says what was decided. */
  catchUp = async () => true
  saveMetadata = async () => {}
  #requests = 0

  constructor(...racks: readonly string[]) {
    this.cluster.withNodes(...racks)
    this.cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  }

  async start(
    nodeId: NodeId,
    start: Pick<NodeIdentity, 'newLife' | 'segmentIdBefore'> & { readonly mayHaveLost?: boolean },
  ): Promise<void> {
    const { metadata } = this.cluster
    await beginGenerationIfNeeded({
      identity: { nodeId, ...start },
      mayHaveLost: start.mayHaveLost ?? false,
      report: () => {},
      clock: this.clock,
      node: () => ({ metadata, isOver: false, catchUp: () => this.catchUp() }),
      propose: async (command, requestId = id(0xf00 + this.#requests++)) => {
        this.proposed.push(command.do)
        // The log takes its time.
        await turn()
        return metadata.apply(command, requestId)
      },
      saveMetadata: () => this.saveMetadata(),
      pauseRetention: async () => {},
      noteBegun: () => void this.begun++,
    })
  }

  /** As a disk has it that heard all of it. */
  restored() {
    const data = encodeMetadata(this.cluster.metadata)
    const snapshot = { index: 1 as LogIndex, term: 1 as Term, membership: [], data, checksum: 0 }
    return { hardState: { term: 1 as Term, votedFor: null }, snapshot, entries: [] }
  }
}

it('a start after a possible data loss skips producer ids, but is not treated as a restore', async () => {
  const alone = new Starting('')
  await alone.start(node(1), { ...inGeneration, mayHaveLost: true })
  assert.deepEqual(alone.proposed, ['allocateProducerIds'])
})

it('a restore of a cluster is recorded in the metadata once, however late its last node starts', async () => {
  const all = new Starting('', '', '')
  const { metadata } = all.cluster
  for (const [round, proposed] of [
    [1, ['beginLife']],
    [2, ['beginLife', 'beginLife']],
  ] as const) {
    // Of the same cluster: its backup knows of the first life when it is put back again.
    const segmentIdBefore = metadata.nextSegmentId
    for (const nodeId of [1, 2, 3]) {
      await all.start(node(nodeId), { ...ofOlderState, segmentIdBefore })
      all.cluster.createTopic(round * 10 + nodeId, 2)
    }
    assert.deepEqual([all.proposed, all.begun], [proposed, 3 * round])
  }
})

it('nodes that are restored at the same time skip ahead in segment ids only once', async () => {
  const all = new Starting('', '', '')
  const { metadata } = all.cluster
  const segmentIdBefore = metadata.nextSegmentId
  await Promise.all([1, 2, 3].map(nodeId => all.start(node(nodeId), { ...ofOlderState, segmentIdBefore })))
  assert.deepEqual([all.proposed.length, all.begun], [3, 3])
  assert.equal(metadata.nextSegmentId, segmentIdBefore + 1_000_000)
})

it('a node that is restored late waits for current metadata, and does not record the restore again', async () => {
  const all = new Starting('', '', '')
  const { metadata } = all.cluster
  const segmentIdBefore = metadata.nextSegmentId
  let asked = 0
  all.catchUp = async () => {
    if (++asked === 3) all.cluster.apply(beginGenerationCommand(metadata, 0, 0))
    return asked === 3
  }
  const starting = all.start(node(3), { ...ofOlderState, segmentIdBefore })
  await all.clock.run(1000)
  await starting
  assert.deepEqual([asked, all.proposed, all.begun], [3, [], 1])
})

it('a restore is not recorded a second time if the metadata could not be saved at the first start', async () => {
  const alone = new Starting('')
  const disk = new MemoryDisk()
  const logManager = { io: { disk }, whenRoom: <T>(task: () => Promise<T>) => task() }
  const putBack = { ...newIdentity(new Prng(1), node(1)), ...ofOlderState }
  const first = await noteSegmentId(putBack, alone.restored(), logManager)
  alone.saveMetadata = async () => {
    throw new TidelogError('DISK_FULL', 'no room')
  }
  await alone.start(node(1), first)
  assert.deepEqual([alone.proposed, alone.begun], [['beginLife'], 0])

  const found = await loadIdentity(disk)
  assert.ok(found !== null)
  const next = await noteSegmentId(found, alone.restored(), logManager)
  alone.saveMetadata = async () => {}
  await alone.start(node(1), next)
  assert.deepEqual([alone.proposed, alone.begun], [['beginLife'], 1])
})
