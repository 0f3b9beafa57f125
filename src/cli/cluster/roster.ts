/**
 * The membership of a local cluster. `--nodes` gives the number of founding nodes. Once a node has been added or
 * removed, the file `cluster.json` next to the data directories records the membership, and later starts use it.
 */
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { exitCodes, systemCode } from '../../base/errors.ts'
import { whileHeldSync } from '../../platform/disk/held-files.ts'
import { CliError } from '../terminal/failure.ts'

/** The maximum size of a local cluster. More nodes would only burden the Raft group and the machine. */
export const nodesMax = 9

export interface NewNodeOptions {
  readonly rack?: string
  /** In the syntax of `tidelog start --roles`. */
  readonly roles?: string
}

export interface Roster {
  /** The number of founding nodes. Their ids count up from 1. */
  readonly founders: number
  readonly added: readonly (NewNodeOptions & { readonly nodeId: number })[]
  readonly removed: readonly number[]
}

const pathIn = (dataDir: string) => join(dataDir, 'cluster.json')

export const foundingRoster = (founders: number): Roster => ({ founders, added: [], removed: [] })

export function membersOf({ founders, added, removed }: Roster): number[] {
  const all = [...Array.from({ length: founders }, (_, index) => index + 1), ...added.map(({ nodeId }) => nodeId)]
  return all.filter(nodeId => !removed.includes(nodeId))
}

/** Includes removed nodes, because a node id is never reused. */
export const highestIdOf = ({ founders, added }: Roster) => Math.max(founders, ...added.map(({ nodeId }) => nodeId))

/** Returns null if the file does not exist. */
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
  whileHeldSync(() => renameSync(`${path}.new`, path))
}

export function deleteRoster(dataDir: string): void {
  whileHeldSync(() => rmSync(pathIn(dataDir), { force: true }))
}
