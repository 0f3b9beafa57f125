import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../../base/prng.ts'
import { type Entry, History } from './testing/history.ts'

const day = 86_400_000
const compacted = (nodes: number[], deleteRetentionMs = day) => Object.assign(new History(nodes), { deleteRetentionMs })
const stateLog = (nodes: number[]) => Object.assign(new History(nodes), { isStateLog: true })

/** Restores all nodes, and returns the offsets that a consumer reads and the gaps. */
async function restored(history: History, source?: number) {
  await history.restore(source).settle()
  assert.equal(await history.settle(), 'settled')
  return [history.read(), history.gaps]
}

describe('the plan of a restore', () => {
  it('changes nothing if all backups are of one moment', async () => {
    const history = compacted([1]).write('a', 'a').roll([2]).compact().write('b').backUp(1, 2, 3)
    assert.equal(await history.restore().settle(), 'settled')
  })

  it('falls back to the segments that compaction replaced after the backups of their nodes', async () => {
    const history = compacted([1]).write('a', 'b').roll([1]).write('a').backUp(1)
    history.write('b').roll([2]).compact().backUp(2)
    assert.deepEqual(await restored(history), [[0, 1, 2], ['3 to 4 given up']])
  })

  it('prefers the older segment to a compacted one whose replacing values are lost', async () => {
    const history = compacted([1, 2]).write('a', 'b').roll([1]).backUp(1)
    history.write('a').roll([2]).compact(1).backUp(2)
    assert.deepEqual(await restored(history), [[0, 1], ['2 to 3 given up']])
  })

  it('reports a later gap as lost if no backup has the values that it replaced', async () => {
    const history = compacted([2]).write('a', 'b').roll([1]).backUp(1)
    history.write('a').roll([2]).compact(1).backUp(2)
    assert.deepEqual(await restored(history), [[1], ['2 to 3 lost']])
  })

  it('reports an older segment as lost if a later one may lack its tombstones or abort markers', async () => {
    const run = (deleteRetentionMs: number, first: string, second: string) => {
      const history = compacted([1], deleteRetentionMs).write('b', first).roll([2]).write(second).roll([2]).backUp(1)
      return restored(history.compact(1).compact(1).backUp(2))
    }
    assert.deepEqual(await run(0, 'a', '-a'), [[], ['0 to 2 lost']])
    assert.deepEqual(await run(day, '?a', '!'), [[], ['0 to 2 lost']])
    assert.deepEqual(await run(day, 'a', '-a'), [[0, 1, 2], []])
  })

  it('falls back from an erased segment, and keeps its records trimmed', async () => {
    const history = new History([1]).write('a', 'b', 'c').roll([2]).backUp(1).trim(1).erase().backUp(2)
    assert.deepEqual(await restored(history), [[1, 2], []])
  })

  it('continues the log at a start that lies beyond all replicas', async () => {
    const history = new History([1]).write('a').backUp(1).write('b', 'c').trim(2).backUp(2)
    assert.deepEqual(await restored(history), [[], []])
    assert.deepEqual([history.partition.chain, history.partition.logStartOffset], [[], 2])
  })

  it('takes a segment from the node that it was moved away from, and reports one that no backup has', async () => {
    const moved = () => new History([1]).write('a').roll([3])
    assert.deepEqual(await restored(moved().backUp(1, 2).move(0, [2]).backUp(3)), [[0], []])
    assert.deepEqual(await restored(moved().backUp(2).move(0, [2]).backUp(1, 3)), [[], ['0 to 1 lost']])
  })

  it('takes the compacted segments of a node whose backup is newer than the metadata', async () => {
    const history = compacted([2]).write('a', 'b').backUp(1).write('a').roll([2]).compact().write('c').backUp(2)
    assert.deepEqual(await restored(history, 1), [[1, 2, 3], []])
  })

  it('undoes the trim of a coordinator’s log only if its rewrite may be incomplete', async () => {
    const rewritten = (...between: number[]) => {
      const history = stateLog([1, 2, 3])
        .write('a', 'b')
        .backUp(...between)
      return restored(
        history
          .write('a', 'b')
          .trim(2)
          .backUp(...[1, 2, 3, 4].filter(one => !between.includes(one))),
      )
    }
    assert.deepEqual(await rewritten(1, 2, 3), [[0, 1], []])
    assert.deepEqual(await rewritten(2, 3), [[2, 3], []])
    assert.deepEqual(await rewritten(1), [[2, 3], []])
  })

  it('waits for an absent node only if that may have records from before the earliest backup', async () => {
    const old = compacted([1]).write('a').roll([2]).backUp(1, 3).compact().move(0, [3]).backUp(2).restore()
    assert.deepEqual([await old.settle(1), await old.settle(), old.read()], ['wait', 'change', [0]])
    const later = new History([1]).write('a').roll([1, 2]).backUp(1).write('b').roll([3]).backUp(2, 3).restore()
    assert.deepEqual([await later.settle(2), later.gaps, await later.settle()], ['change', [], 'settled'])
    assert.deepEqual(later.read(), [0, 1])
  })

  it('keeps the beginning of a segment whose complete replica is absent, and takes the rest when that comes', async () => {
    const history = new History([1, 2]).write('a').backUp(1).write('b').roll([3]).backUp(2, 3).restore()
    assert.deepEqual([await history.settle(2), history.read(), history.gaps], ['change', [0], ['1 to 2 given up']])
    assert.deepEqual([await history.settle(), history.read(), history.gaps], ['change', [0, 1], []])
  })

  it('reports the records of a node that was given up', async () => {
    const history = new History([1]).write('a').roll([3]).backUp(1, 2).move(0, [2]).backUp(3).giveUpNode(1)
    assert.deepEqual(await restored(history), [[], ['0 to 1 lost']])
  })

  it('keeps its promise in random histories', async () => {
    const first = Number(process.env['TEST_SEED'] ?? 1) * 1000
    const seen = { fallbacks: 0, reports: 0 }
    for (let seed = first; seed < first + Number(process.env['RESTORE_SEEDS'] ?? 600); seed++) {
      const { history, isOrdinary } = randomHistory(new Prng(seed))
      const listed = history.restore().partition.chain.map(({ id }) => id)
      await history.settle()
      assert.equal(await history.settle(), 'settled', `seed ${seed}`)
      // The nodes that finish first take their knowledge of the backups with them.
      for (const node of history.backups.keys()) {
        history.finish(node)
        await history.settle()
      }
      const isReported = history.gaps.some(gap => gap.endsWith('lost'))
      assert.deepEqual(violationsOf(history, isReported), [], `seed ${seed}`)
      assert.ok(!(isOrdinary && isReported), `seed ${seed} reports a loss although each segment lacks only one node`)
      seen.reports += Number(isReported)
      seen.fallbacks += Number(history.partition.chain.some(({ id }) => id < 1e6 && !listed.includes(id)))
    }
    assert.ok(seen.fallbacks > 30 && seen.reports > 10, JSON.stringify(seen))
  })
})

function randomHistory(prng: Prng) {
  const nodes = [1, 2, 3, 4, 5].slice(0, prng.pick([4, 5]))
  const factor = prng.pick([1, 2, 3])
  const shuffled = () =>
    nodes
      .map(node => [prng.float(), node] as const)
      .sort(([a], [b]) => a - b)
      .map(([, node]) => node)
  const some = () => shuffled().slice(0, factor)
  const history = new History(some())
  history.deleteRetentionMs = prng.pick([null, 0, day])
  const step = (maybeBackUp: () => void) => {
    const { chain, logStartOffset } = history.partition
    const key = prng.pick(['a', 'b', 'c', 'd', 'e', 'f'])
    const steps = [
      () => history.write(key, prng.pick([`-${key}`, `?${key}`, '!', 'x', key])),
      () => history.write(key).roll(some()),
      () => history.roll(some()),
      () => history.move(Math.floor(prng.float() * chain.length), some()),
      () => history.deleteRetentionMs !== null && history.compact(prng.pick([1, 2, 9]), maybeBackUp),
      () => prng.chance(0.3) && history.trim(Math.min(logStartOffset + prng.pick([1, 5]), history.log.length)),
      () => history.erase(),
    ]
    prng.pick(steps)()
  }
  for (let i = 0; i < 12; i++) step(() => {})
  const left = shuffled()
  const maybeBackUp = () => left.length > 0 && prng.chance(0.25) && history.backUp(left.pop() as number)
  while (left.length > 0) maybeBackUp() || step(maybeBackUp)
  return { history, isOrdinary: factor === nodes.length - 1 && history.deleteRetentionMs === null }
}

function violationsOf(history: History, isReported: boolean): string[] {
  const { log, backups, held, deleteRetentionMs, partition } = history
  const ends = [...backups.values()].map(({ logEnd }) => logEnd)
  const earliest = Math.min(...ends)
  const newest = Math.max(...ends)
  const read = history.read()
  const sameKey = (at: number, kinds: readonly Entry['kind'][], end: number) =>
    [...log.keys()].filter(i => at < i && i < end && log[i]?.key === log[at]?.key && kinds.includes(log[i]!.kind))
  const isCompacted = deleteRetentionMs !== null
  return [...log.entries()].flatMap(([at, { kind }]) => {
    if (kind === 'aborted' && read.includes(at)) return [`aborted record ${at} shows`]
    if (kind !== 'value' || at >= earliest || at < partition.logStartOffset) return []
    const isReplaced = isCompacted && sameKey(at, ['value', 'tombstone'], newest).some(i => read.includes(i))
    const tombstones = sameKey(at, ['tombstone'], earliest)
    if (read.includes(at)) {
      const isExcused = isReported && tombstones.every(i => !held.has(i))
      return isCompacted && !isReplaced && tombstones.length > 0 && !isExcused ? [`deleted record ${at} shows`] : []
    }
    const isDeleted = isCompacted && sameKey(at, ['tombstone'], newest).length > 0
    return isReplaced || isDeleted || (isReported && (isCompacted || !held.has(at))) ? [] : [`record ${at} is missing`]
  })
}
