/**
 * Half a day of a table with several leaders at once, kills, long freezes, restores and a faulty store. Queries run all
 * the time, and take almost an hour. Throws at the first anomaly.
 */

import { fairWeather } from '../../../src/io/testing/object-store.ts'
import { progressOf, totalsOf } from '../../../src/services/tables/metadata.ts'
import { hourMs, minuteMs, TableWorld } from './world.ts'

/** How often each fault happened. */
export type Counts = Record<'restores' | 'freezes' | 'kills' | 'merges' | 'removals' | 'lostRaces', number>

export async function runTable(seed: number): Promise<Counts> {
  const world = new TableWorld(seed, 2)
  const { scheduler, bucket, partitions } = world
  const { prng } = scheduler
  const counts: Counts = { restores: 0, freezes: 0, kills: 0, merges: 0, removals: 0, lostRaces: 0 }
  const checker = new Checker(world)
  world.settings = { ...world.settings, commitMs: 5 * minuteMs, historyMs: (seed % 4 === 0 ? 2 : 1) * hourMs }
  world.childKills = 0.01
  bucket.clockAheadMs = prng.between(-5, 5) * hourMs
  const rates = { busy: 0.01, answerLost: 0.02, late: 0.02, flipped: 0.01, cut: 0.01, oldList: 0.03 }
  bucket.weather = { ...fairWeather, ...rates, shortPage: 0.03, notRemoved: 0.01 }
  let freezes = true
  const puts = new Set<string>()
  bucket.intercept = ({ kind, key }) => {
    const isCommit = kind === 'put' && key.endsWith('.json')
    if (kind === 'remove') counts.removals++
    if (kind === 'put' && /\/data\/\d+-\w+-1-/.test(key)) counts.merges++
    if (isCommit && puts.size === puts.add(key).size) counts.lostRaces++
    if (!freezes || !prng.chance(isCommit || kind === 'remove' ? 0.015 : 0.001)) return null
    counts.freezes++
    const until = new Promise<void>(resolve => scheduler.after(prng.float() * 5 * hourMs, resolve))
    return { until, isAfter: prng.chance(0.3) }
  }
  const leaders = [world.start(), world.start(), world.start()]
  let backups = partitions.map(({ log }) => log)
  for (let step = 0; step < 240; step++) {
    const partition = prng.pick(partitions)
    partition.timestampMs = Math.floor(prng.float() * hourMs)
    partition.append(prng.between(1, 4), prng.chance(0.3))
    if (prng.chance(0.4)) partition.endTransaction(prng.pick(['commit', 'abort']))
    if (prng.chance(0.05)) partition.changeLeader()
    partition.isDown = prng.chance(0.05)
    if (prng.chance(0.3)) prng.pick(leaders).refresh()
    if (prng.chance(0.05)) backups = partitions.map(({ log }) => log)
    if (prng.chance(0.02)) {
      counts.restores++
      for (const one of partitions) one.restore(backups[one.index] ?? one.log)
      // The lost offsets are used again before any writer notices.
      if (prng.chance(0.5)) for (const one of partitions) one.append(30)
    }
    if (prng.chance(0.04)) {
      counts.kills++
      const at = prng.between(0, leaders.length)
      scheduler.after(prng.float() * 3 * minuteMs, () => {
        leaders[at]?.kill()
        leaders[at] = world.start()
      })
    }
    await scheduler.run(3 * minuteMs)
    checker.check()
  }
  freezes = false
  world.childKills = 0
  bucket.heal()
  for (const partition of partitions) {
    partition.isDown = false
    partition.endTransaction('commit')
  }
  await scheduler.run(5 * hourMs)
  // A last commit makes the orphans of all earlier versions collectable.
  for (const partition of partitions) partition.append(1)
  for (let hour = 0; hour < 4 + world.settings.historyMs / hourMs; hour++) {
    await scheduler.run(hourMs)
    checker.check()
  }
  checker.checkEnd(leaders.map(({ writer }) => writer.status.problem))
  return counts
}

class Checker {
  readonly #world: TableWorld
  #seen = new Set<string>()
  #queries: { readonly untilMs: number; readonly run: () => unknown }[] = []
  #version = 0

  constructor(world: TableWorld) {
    this.#world = world
  }

  check(): void {
    const world = this.#world
    const { nowMs, prng } = world.scheduler
    const due = this.#queries.filter(({ untilMs }) => untilMs <= nowMs)
    this.#queries = this.#queries.filter(query => !due.includes(query))
    for (const query of due) if (nowMs - query.untilMs < 5 * minuteMs) query.run()
    const { metadata, newestVersion } = world
    expect(newestVersion >= this.#version, 'the table has gone back to an earlier version')
    if (metadata === null || newestVersion === this.#version) return
    this.#version = newestVersion
    const snapshot = prng.chance(0.5) ? metadata.snapshots[0] : metadata.snapshots.at(-1)
    if (snapshot !== undefined) this.#queries.push({ untilMs: nowMs + 54 * minuteMs, run: () => world.rows(snapshot) })
    const rows = world.rows()
    const values = new Set(rows.map(({ value }) => value))
    const places = new Set(rows.map(({ partition, generation, offset }) => `${partition} ${generation} ${offset}`))
    expect(values.size === rows.length, 'a record has two rows')
    expect(places.size === rows.length, 'two rows have the same partition, generation and offset')
    expect(totalsOf(metadata).rows === rows.length, "the snapshot's summary has another number of rows")
    expect(
      [...this.#seen].every(value => values.has(value)),
      'a row has vanished',
    )
    for (const { partition, value } of rows)
      expect(world.partitions[partition]?.everCommitted.has(value), `${value} was never committed`)
    this.#seen = values
  }

  checkEnd(problems: readonly (string | null)[]): void {
    const world = this.#world
    const { metadata } = world
    for (const problem of problems) expect(problem === null, `a writer still fails: ${problem}`)
    for (const value of world.partitions.flatMap(({ committed }) => committed))
      expect(this.#seen.has(value), `${value} has no row`)
    expect(metadata !== null && progressOf(metadata).missedOffsets === 0, 'the table reports a gap')
    expect(String(world.file('metadata/version-hint.text')) === String(world.newestVersion), 'the hint is outdated')
    const stored = [...world.bucket.objects.keys()].filter(key => key.includes('/data/'))
    expect(stored.length === world.dataFiles(metadata?.snapshots.at(-1)).length, 'orphans remain')
  }
}

function expect(holds: boolean | undefined, otherwise: string): void {
  if (!holds) throw new Error(otherwise)
}
