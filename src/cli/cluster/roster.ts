/**
 * Which nodes a cluster on this machine has. The founders are counted by `--nodes`. Once a node was added or removed, the file
 * `cluster.json` beside the data directories says so, and later starts follow it.
 */
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { exitCodes, systemCode } from '../../base/errors.ts'
import { CliError } from '../terminal/failure.ts'

/** More are no help to a Raft group, and none to a laptop. */
export const nodesMax = 9

export interface NodeWishes {
  readonly rack?: string
  /** As `tidelog start --roles` takes them. */
  readonly roles?: string
}

export interface Roster {
  /** They have the ids from 1 on. */
  readonly founders: number
  readonly added: readonly (NodeWishes & { readonly nodeId: number })[]
  readonly removed: readonly number[]
}

const pathIn = (dataDir: string) => join(dataDir, 'cluster.json')

export const foundingRoster = (founders: number): Roster => ({ founders, added: [], removed: [] })

export function membersOf({ founders, added, removed }: Roster): number[] {
  const all = [...Array.from({ length: founders }, (_, index) => index + 1), ...added.map(({ nodeId }) => nodeId)]
  return all.filter(nodeId => !removed.includes(nodeId))
}

/** Removed nodes count too: no id is used twice. */
export const highestIdOf = ({ founders, added }: Roster) => Math.max(founders, ...added.map(({ nodeId }) => nodeId))

/** Null where there is no file. */
export function loadRoster(dataDir: string): Roster | null {
  try {
    const roster = JSON.parse(readFileSync(pathIn(dataDir), 'utf8').trimStart()) as Roster
    const numbers = [roster.founders, ...roster.added.map(({ nodeId }) => nodeId), ...roster.removed]
    if (numbers.every(number => Number.isInteger(number) && number > 0 && number < 2 ** 16)) return roster
    throw new RangeError('it has an invalid number')
  } catch (error) {
    if (systemCode(error) === 'ENOENT' || systemCode(error) === 'ENOTDIR') return null
    throw new CliError(exitCodes.config, `${pathIn(dataDir)} cannot be read: ${(error as Error).message}`)
  }
}

export function saveRoster(dataDir: string, roster: Roster): void {
  const path = pathIn(dataDir)
  writeFileSync(`${path}.new`, `${JSON.stringify(roster, null, 2)}\n`, { flush: true })
  renameSync(`${path}.new`, path)
}

export function deleteRoster(dataDir: string): void {
  rmSync(pathIn(dataDir), { force: true })
}
