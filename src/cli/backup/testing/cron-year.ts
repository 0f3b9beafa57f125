/**
 * Plays a year of daily backups into a real folder, with faults on both sides. The checks compare the folder's files
 * with what the cluster really had, and do not trust what a backup says about itself.
 */
import assert from 'node:assert/strict'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { basename, join } from 'node:path'
import { mock } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { BackupChecks } from '../../backup-folder/checks.ts'
import { chooseBackup } from '../../backup-folder/choose.ts'
import { dropOtherParts } from '../../backup-folder/folder.ts'
import { takeBackup } from '../../backup-folder/take.ts'
import { type CopiedNodes, copyCluster } from '../cluster-copy.ts'
import { type Files, ModelCluster, type ModelState, modelFormats } from './model-cluster.ts'

/** What the test knows about a directory in the folder. */
interface Known {
  readonly path: string
  readonly clusterId: string
  /** Counts the restores of its cluster. */
  readonly period: number
  readonly state: ModelState
  readonly files: ReadonlyMap<number, Files>
  readonly isVerified: boolean
  /** Whether its run exited with 0. */
  readonly isSound: boolean
}

/** For each backup, its files that differ from what the cluster had, as `node path`. */
type Damage = ReadonlyMap<Known, ReadonlySet<string>>

const dayMs = 86_400_000
const keep = 2

/** Returns what happened. */
export async function playYear(folder: string, seed: number): Promise<ReadonlySet<string>> {
  const year = new Year(folder, seed)
  for (let day = 0; day < 365; day++) {
    await year.playDay(day).catch(error => {
      throw new Error(`seed ${seed}, day ${day}: ${error.message}`, { cause: error })
    })
  }
  return year.happened
}

class Year {
  readonly happened = new Set<string>()
  readonly #folder: string
  readonly #random: Prng
  #cluster: ModelCluster
  #period = 0
  #nowMs = 0
  /** Oldest first. */
  #known: Known[] = []

  constructor(folder: string, seed: number) {
    this.#folder = folder
    this.#random = new Prng(seed)
    this.#cluster = new ModelCluster('first', [1, 2], this.#random)
  }

  #happens(name: string, chance: number): boolean {
    if (!this.#random.chance(chance)) return false
    this.happened.add(name)
    return true
  }

  async playDay(day: number): Promise<void> {
    this.#nowMs = Date.UTC(2027, 0, 1) + day * dayMs
    this.#changeCluster(day)
    if (this.#happens('corrupt backup', 0.08)) this.#corruptBackup()
    if (this.#random.chance(0.04)) this.#cleanUp()
    const before = this.#damage()
    const isOld = this.#happens('backup of 0.9.0', day < 8 ? 1 : 0.03)
    const verify = isOld || !this.#happens('unverified run', 0.1)
    const takenAtMs =
      this.#nowMs + (!isOld && this.#happens('wrong clock', 0.06) ? this.#random.pick([365, -365]) * dayMs : 0)
    const fault = this.#happens('kill', 0.08) ? 'killed' : this.#happens('full disk', 0.04) ? 'ENOSPC' : null
    const run = () => this.#run({ verify, ...(!isOld && { keep }) }, takenAtMs)
    {
      using _ = failFiles(fault, this.#random.between(1, 45))
      const runs = await Promise.allSettled(fault === null && this.#happens('overlap', 0.03) ? [run(), run()] : [run()])
      for (const each of runs)
        if (each.status === 'rejected') assert.match(each.reason.message, /killed|ENOSPC|is in use/)
    }
    const made = this.#noteNew(isOld)
    this.#check(before, made)
    if (made?.isSound && made.isVerified) await this.#checkChoice(made)
    if (made !== null && fault === null && !isOld) this.#checkCount(made)
  }

  #changeCluster(day: number): void {
    const random = this.#random
    if (this.#happens('new cluster', 0.012))
      this.#cluster = new ModelCluster(`of day ${day}`, random.pick([[1], [1, 2]]), random)
    const cluster = this.#cluster
    const own = this.#known.filter(({ clusterId }) => clusterId === cluster.id)
    const [oldest] = own
    if (oldest !== undefined && this.#happens('restore', 0.02)) {
      const isFirst =
        own.every(({ state }) => state.history.nextSegmentId < 1_000_000) &&
        cluster.state.history.nextSegmentId < 1_000_000
      cluster.restore(oldest.state, isFirst && random.chance(0.5) ? null : this.#nowMs)
      this.#period++
    }
    if (this.#happens('other nodes', 0.02)) cluster.resize(random.pick([[1], [1, 2], [1, 3], [1, 2, 3]]))
    cluster.work()
    if (random.chance(0.12)) cluster.faults.clear()
    if (random.chance(0.15)) cluster.down.clear()
    if (this.#happens('corrupt broker', 0.05)) cluster.damage('corrupt')
    if (this.#happens('lost file', 0.02)) cluster.damage('lost')
    if (this.#happens('node down', 0.05)) cluster.down.add(random.pick([2, 3]))
  }

  /** Writes in place, so every backup that shares the file has the damage. */
  #corruptBackup(): void {
    const backup = this.#known.at(-this.#random.between(1, 4))
    if (backup === undefined) return
    const [nodeId, files] = this.#random.pick([...backup.files])
    const path = placeOf(backup, nodeId, this.#random.pick([...files.keys()]))
    if (fs.existsSync(path)) fs.writeFileSync(path, 'y', { flag: 'r+' })
  }

  /** The operator deletes what `--keep` leaves to them. */
  #cleanUp(): void {
    const isCurrent = ({ clusterId, period }: Known) => clusterId === this.#cluster.id && period === this.#period
    if (!this.#known.some(isCurrent)) return
    for (const backup of this.#known) if (!isCurrent(backup)) fs.rmSync(backup.path, { recursive: true })
    this.#known = this.#known.filter(isCurrent)
  }

  #run(options: Parameters<typeof takeBackup>[1], takenAtMs: number) {
    const deps = {
      isOneNode: false,
      pin: async () => ({
        nodes: this.#cluster.pin(takenAtMs),
        namedNodeId: 1,
        failures: new Map(),
        [Symbol.dispose]() {},
      }),
      formats: modelFormats,
      dropOthers: (nodeId: number) => dropOtherParts(this.#folder, [nodeId]),
      signal: new AbortController().signal,
      note() {},
    }
    const checks = new BackupChecks(modelFormats)
    return takeBackup(this.#folder, options, checks, open => copyCluster(open, deps) as Promise<CopiedNodes>)
  }

  /** Finds the backup that the run has named, also if it was killed afterwards. */
  #noteNew(isOld: boolean): Known | null {
    const cluster = this.#cluster
    const paths = fs.readdirSync(this.#folder).map(name => join(this.#folder, name))
    const made = paths.filter(path => /\dZ/.test(basename(path)) && !this.#known.some(known => known.path === path))
    this.#known = this.#known.filter(({ path }) => paths.includes(path))
    // Overlapping runs that did not meet have made two.
    const summaries = made.map(path => {
      const file = join(path, isSet(path) ? 'set.json' : 'summary.json')
      return { path, file, summary: JSON.parse(fs.readFileSync(file, 'utf8')) }
    })
    for (const { path, file, summary } of summaries.sort((a, b) => a.summary.sequence - b.summary.sequence)) {
      const { version, takenAtMs, clusterId, program, parts, problems, isVerified } = summary
      if (isOld && isSet(path))
        fs.writeFileSync(file, JSON.stringify({ version, takenAtMs, clusterId, program, parts, problems }))
      else if (isOld) fs.rmSync(file)
      const files = new Map(cluster.state.nodeIds.map(nodeId => [nodeId, cluster.filesOf(nodeId)]))
      const facts = { clusterId, period: this.#period, state: cluster.state, files }
      this.#known.push({ path, ...facts, isVerified: isVerified && !isOld, isSound: problems.length === 0 })
    }
    return made.length > 0 ? (this.#known.at(-1) as Known) : null
  }

  #damage(): Damage {
    const differing = (backup: Known) =>
      [...backup.files].flatMap(([nodeId, files]) =>
        [...files].flatMap(([path, text]) =>
          textAt(placeOf(backup, nodeId, path)) === text ? [] : `${nodeId} ${path}`,
        ),
      )
    return new Map(this.#known.map(backup => [backup, new Set(differing(backup))]))
  }

  #check(before: Damage, made: Known | null): void {
    const after = this.#damage()
    const isGood = (backup: Known) => (after.get(backup) ?? before.get(backup))?.size === 0
    const assertStays = (backup: Known | undefined, what: string) =>
      assert.ok(backup === undefined || after.has(backup), `${what} was deleted: ${backup?.path}`)
    for (const [backup, damage] of after)
      if (before.has(backup)) assert.deepEqual(damage, before.get(backup), 'a run has changed an earlier backup')
    if (made?.isSound && made.isVerified)
      assert.ok(isGood(made), `a run exited with 0, but ${made.path} does not restore`)

    const all = [...new Set([...before.keys(), ...after.keys()])]
    for (const period of Map.groupBy(all, ({ clusterId, period }) => `${clusterId} ${period}`).values()) {
      const newest = period.at(-1) as Known
      if (newest.isSound && !newest.isVerified && newest === made) {
        assertStays(
          period.findLast(backup => backup.isSound && backup.isVerified),
          'the newest verified backup',
        )
        continue
      }
      const lastGood = period.findLast(isGood)
      assertStays(lastGood, 'the last good backup')
      if (newest !== made || made.isSound) continue
      const since = period.slice(lastGood === undefined ? 0 : period.indexOf(lastGood), -1)
      const damageOf = (backup: Known) => [...(before.get(backup) ?? [])]
      for (const entry of after.get(made) ?? []) {
        const nodeId = Number(entry[0])
        const path = entry.slice(2)
        const hasGoodPart = (backup: Known) =>
          backup.files.has(nodeId) && !damageOf(backup).some(one => one.startsWith(`${nodeId} `))
        assertStays(since.findLast(hasGoodPart), `the newest sound part of node ${nodeId}`)
        const hasGoodCopy = (backup: Known) =>
          backup.files.get(nodeId)?.has(path) === true && !damageOf(backup).includes(entry)
        if (path.endsWith('.log') && this.#cluster.faults.has(path))
          assertStays(since.findLast(hasGoodCopy), `the last good copy of ${entry}`)
      }
    }
  }

  async #checkChoice(made: Known): Promise<void> {
    const checks = new BackupChecks(modelFormats)
    const choice = chooseBackup(this.#folder, { nodeId: 1, isIntoStore: false, nowMs: this.#nowMs, checks, note() {} })
    const chosen = await choice.then(
      ({ path }) => path,
      error => (error as Error).message,
    )
    if (this.#known.some(({ clusterId }) => clusterId !== made.clusterId))
      assert.match(chosen, /several clusters/, 'a restore chose among clusters')
    else if (this.#known.every(({ path }) => isSet(path) === isSet(made.path)) || !/differ in their nodes/.test(chosen))
      assert.equal(chosen, placeOf(made, 1, ''), 'a restore did not take the newest backup')
  }

  #checkCount(made: Known): void {
    const own = this.#known.filter(({ clusterId, period }) => clusterId === made.clusterId && period === made.period)
    const sinceSound = own.slice(own.findLastIndex(({ isSound }) => isSound) + 1)
    const [count, max] = made.isSound
      ? [own.filter(({ isSound }) => isSound).length, keep + 1]
      : [sinceSound.length, keep + 4]
    assert.ok(count <= max, `the folder grows: ${own.map(({ path }) => basename(path))}`)
  }
}

const isSet = (path: string) => basename(path).startsWith('set-')

const placeOf = ({ path }: Known, nodeId: number, file: string) => join(path, isSet(path) ? `node-${nodeId}` : '', file)

const textAt = (path: string) => (fs.existsSync(path) ? fs.readFileSync(path, 'latin1') : null)

/** Lets `calls` changes of files succeed. After that, a killed run can change nothing, and a full disk takes no new file. */
function failFiles(fault: 'killed' | 'ENOSPC' | null, calls: number): Disposable {
  const creating = ['open', 'mkdir', 'link', 'appendFile'] as const
  const names =
    fault === null ? [] : fault === 'ENOSPC' ? creating : ([...creating, 'copyFile', 'rename', 'rm'] as const)
  let left = calls
  const mocks = names.map(name => {
    const real = fs.promises[name] as (...args: unknown[]) => Promise<never>
    return mock.method(fs.promises, name, (...args: unknown[]) => {
      const isRead = name === 'open' && args[1] === 'r'
      return isRead || left-- > 0
        ? real(...args)
        : Promise.reject(Object.assign(new Error(`${fault}`), { code: fault }))
    })
  })
  syncBuiltinESMExports()
  return {
    [Symbol.dispose]() {
      for (const each of mocks) each.mock.restore()
      syncBuiltinESMExports()
    },
  }
}
