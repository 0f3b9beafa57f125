/**
 * The metadata log in the object store (docs/formats/objects.md): the commands that were applied after a snapshot, in numbered objects. A
 * command's number is the value of `Metadata.applied` after it. Objects may overlap, because a put with an unknown outcome is followed by a
 * longer one. Within an era a number always means the same command.
 */
import { crc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import type { TopicId } from '../base/ids.ts'
import { flattenRope, ropeFrom } from '../base/rope.ts'
import type { Metadata } from '../cluster/metadata.ts'
import { type ObjectStore, pagesOf } from '../io/object-store.ts'
import { decodeWhole, encodeWhole } from '../log/disk/whole-file.ts'
import { array, bytes, int64, message, uuid } from '../wire/messages/schema.ts'
import { onDisk } from '../wire/on-disk.ts'
import { areExact, type ClusterId } from './keys.ts'
import { isLost } from './lost.ts'

export const commandLog = message({
  name: 'CommandLog',
  ...onDisk,
  versions: [0, 0],
  body: { clusterId: uuid, era: int64, first: int64, commands: array(bytes) },
})

/** An object of the metadata log, as a listing shows it. */
export interface LogKey {
  readonly key: string
  readonly size: number
  readonly era: number
  readonly first: number
  readonly last: number
}

/** A restore reads this many objects at a time. */
const parallelGets = 32

export const logFolder = (clusterId: ClusterId) => `${clusterId}/l/`

export async function putCommands(
  store: Pick<ObjectStore, 'put'>,
  clusterId: ClusterId,
  { era, first, commands }: { readonly era: number; readonly first: number; readonly commands: readonly Buffer[] },
): Promise<void> {
  const numbers = [era, first, first + commands.length - 1].map(one => String(one).padStart(16, '0'))
  const chunks = encodeWhole(commandLog, { clusterId: clusterId as TopicId, era, first, commands })
  const sum = chunks.reduce((before, chunk) => crc32c(chunk, before), 0)
  await store.put(`${logFolder(clusterId)}${numbers.join('-')}`, ropeFrom(chunks), sum, false)
}

/** Lists the log's objects page by page, sorted by era, first command and last command. Other names are ignored. */
export async function* logPages(store: Pick<ObjectStore, 'list'>, clusterId: ClusterId): AsyncGenerator<LogKey[]> {
  for await (const { entries } of pagesOf(store, logFolder(clusterId))) {
    yield entries.flatMap(({ key, size }) => parseLogKey(key, size) ?? [])
  }
}

export function parseLogKey(key: string, size: number): LogKey | null {
  const [, era, first, last] = /^[0-9a-f]{32}\/l\/(\d{16})-(\d{16})-(\d{16})$/.exec(key) ?? []
  if (!areExact([era, first, last])) return null
  return { key, size, era: Number(era), first: Number(first), last: Number(last) }
}

/** A position in the metadata log: the era, and the number of applied commands. */
export interface LogPosition {
  readonly era: number
  readonly applied: number
}

export const isAfter = ({ era, last }: LogKey, state: LogPosition): boolean =>
  era > state.era || (era === state.era && last > state.applied)

/** Lists the objects of the metadata log that have commands after `state`. */
export async function listLogAfter(
  store: Pick<ObjectStore, 'list'>,
  clusterId: ClusterId,
  state: LogPosition,
): Promise<LogKey[]> {
  const found: LogKey[] = []
  for await (const page of logPages(store, clusterId)) found.push(...page.filter(one => isAfter(one, state)))
  return found
}

/**
 * Reads the commands in one object of the metadata log. Returns none if the object is missing or corrupt in two
 * attempts; after one, only the response may be corrupt.
 */
export async function readCommands(
  store: Pick<ObjectStore, 'get'>,
  clusterId: ClusterId,
  key: LogKey,
  warn: (message: string) => void = () => {},
): Promise<readonly Buffer[]> {
  for (let attempt = 1; ; attempt++) {
    try {
      const { bytes } = await store.get(key.key, { from: 0, length: key.size })
      return decodeCommands(flattenRope(bytes), clusterId, key)
    } catch (error) {
      if (!isLost(error)) throw error
      if (attempt === 1) continue
      warn(error.message)
      return []
    }
  }
}

export function decodeCommands(
  bytes: Buffer,
  clusterId: ClusterId,
  { key, era, first, last }: LogKey,
): readonly Buffer[] {
  const read = decodeWhole(bytes, key, commandLog)
  const isNamed = read.clusterId === clusterId && read.era === era && read.first === first
  if (isNamed && read.commands.length === last - first + 1) return read.commands
  throw new TidelogError('CORRUPT', `${key} has other commands than its name says`)
}

/**
 * Applies the commands that follow `state` without a gap. The caller checks whether the result reaches the latest state
 * that the store should have.
 */
export async function replayLog(
  { store, warn }: { readonly store: Pick<ObjectStore, 'get'>; readonly warn: (message: string) => void },
  clusterId: ClusterId,
  state: Metadata,
  keys: readonly LogKey[],
): Promise<void> {
  const { era } = state
  const own = keys.filter(one => one.era === era)
  const read = (key: LogKey) => readCommands(store, clusterId, key, warn)
  for (let from = 0; from < own.length; from += parallelGets) {
    const some = own.slice(from, from + parallelGets)
    const contents = await Promise.all(some.map(read))
    for (const [i, { first }] of some.entries()) {
      if (first > state.applied + 1) return
      for (const command of contents[i]?.slice(state.applied + 1 - first) ?? []) state.applyEncoded(command)
    }
  }
}
