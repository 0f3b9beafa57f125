import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeId, Term } from '../base/ids.ts'
import { Prng } from '../base/prng.ts'
import { loadIdentity, newIdentity, saveIdentity } from '../cluster/identity.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import type { FoundRaft } from '../log/crash-recovery/found-segment.ts'
import { entryKinds } from '../log/journal/journal-format.ts'
import { NodeDisk, type NodeDiskDeps } from '../node/node-disk.ts'
import type { RaftSave } from '../node/ports.ts'
import { encodeHardState } from '../raft/storage.ts'
import { noteDamage } from './damaged-log.ts'

const identity = newIdentity(new Prng(1), 1 as NodeId)
const inTerm = (term: number) => ({ term: term as Term, votedFor: null })

describe('a node whose journal shows term 7', () => {
  /** The terms up to which the disk then says that votes and entries may be lost. */
  async function recorded(raftMayLack: { entries: boolean; vote: boolean }, before: Partial<typeof identity>) {
    const disk = new MemoryDisk()
    const raft = [{ kind: entryKinds.raftState, body: encodeHardState(inTerm(7)), sequence: 1 } as FoundRaft]
    await noteDamage(disk, await saveIdentity(disk, { ...identity, ...before }), { raft, raftMayLack })
    const saved = await loadIdentity(disk)
    return [saved?.lostVotesThrough, saved?.lostEntriesThrough]
  }

  it('records nothing if intact writes follow all corruption', async () => {
    assert.deepEqual(await recorded({ entries: false, vote: false }, { termLimit: 50 }), [-1, -1])
  })

  it('may have been in any term up to its limit if the corruption follows its last vote', async () => {
    assert.deepEqual(await recorded({ entries: true, vote: true }, { termLimit: 50 }), [50, 50])
    assert.deepEqual(await recorded({ entries: false, vote: true }, { termLimit: 50 }), [50, -1])
  })

  it('may lack entries although a later vote is intact', async () => {
    assert.deepEqual(await recorded({ entries: true, vote: false }, { termLimit: 50 }), [7, 7])
  })

  it('assumes a limit if an earlier release has kept none', async () => {
    assert.deepEqual(await recorded({ entries: true, vote: true }, {}), [1007, 1007])
  })

  it('keeps the record of earlier damage', async () => {
    const before = { termLimit: 50, lostVotesThrough: 5, lostEntriesThrough: 5 }
    assert.deepEqual(await recorded({ entries: false, vote: true }, before), [50, 5])
  })
})

it('a node writes a term beyond its limit, and the writes after it, only once a higher limit is durable', async () => {
  const disk = new MemoryDisk()
  const written: number[] = []
  const storage = new NodeDisk({
    identity: await saveIdentity(disk, { ...identity, termLimit: 50 }),
    termLimit: 50,
    logManager: { io: { disk }, whenRoom: (task: () => Promise<unknown>) => task() },
    raft: { save: ({ write }: RaftSave) => written.push(write) },
    fail: assert.ifError,
  } as unknown as NodeDiskDeps)
  for (const [write, hardState] of [inTerm(50), inTerm(51), null].entries())
    storage.saveRaft({ do: 'persist', write, hardState, truncateFrom: null, entries: [] })
  assert.deepEqual(written, [0])
  await storage.settled()
  assert.deepEqual(written, [0, 1, 2])
  assert.equal((await loadIdentity(disk))?.termLimit, 1051)
})
