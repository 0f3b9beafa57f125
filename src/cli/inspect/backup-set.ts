/** `tidelog inspect --check` of backups: whether a set is complete, and a part has the files of its manifest. */
import { join } from 'node:path'
import { pagesOf } from '../../io/object-store.ts'
import { partitionObjectKey } from '../../objects/keys.ts'
import type { Formats } from '../backup-folder/checks.ts'
import { type Coverage, coverageOf, problemsOf, segmentsText } from '../backup-folder/coverage.ts'
import { partName, partOf, readBackup } from '../backup-folder/folder.ts'
import { disklessNote, isBackupPath, isIntact, type Part, readPart, type StoredFile } from '../backup-folder/part.ts'
import { withStore } from '../client/object-store.ts'
import { counted } from '../terminal/output.ts'
import { type Verdict, verdictOf } from './verdict.ts'

export const setFormat = 'backup set'

export const nodeFormats: Formats = { isSound: path => verdictOf(path).sound, coverageOf }

/** Returns the verdicts of the files that have a problem, and last that of the set. */
export async function verdictsOfSet(path: string, storeUrl: string | undefined): Promise<Verdict[]> {
  const set = await readBackup(path).catch(error => (error as Error).message)
  if (typeof set === 'string') return [verdictOfSet(path, 0, [set], [])]
  const parts: Part[] = []
  const problems: string[] = []
  for (const { nodeId } of set.parts) {
    const part = await partOf(set, nodeId)
    if (part === null) problems.push(`${partName(nodeId)} has no readable backup.json of this node`)
    else parts.push(part)
  }
  const unsound: Verdict[] = []
  for (const part of parts) for await (const verdict of unsoundFiles(part)) unsound.push(verdict)
  if (unsound.length > 0) problems.push(`it has ${counted(unsound.length, 'missing or corrupt file')}`)
  const coverage = await coverageOf(parts, true)
  problems.push(...problemsOf(coverage), ...(await problemsInStore(coverage, storeUrl)))
  const inStore = coverage.store?.segments.length ?? 0
  const notes = [
    ...(inStore > 0 ? [`a restore needs the object store for ${counted(inStore, 'segment')}`] : []),
    ...(parts.some(({ manifest }) => manifest.hasDisklessTopics === true) ? [disklessNote] : []),
  ]
  const files = parts.reduce((sum, { manifest }) => sum + manifest.files.length, 0)
  return [...unsound, verdictOfSet(path, files, problems, notes)]
}

function verdictOfSet(file: string, entries: number, messages: readonly string[], notes: readonly string[]): Verdict {
  const problems = messages.map(message => ({ position: null, message }))
  return { file, format: setFormat, sound: problems.length === 0, entries, problems, notes }
}

/** The manifest's checksum finds damage since the backup, and the file's own checksums find what the node had. */
async function* unsoundFiles(part: Part): AsyncGenerator<Verdict> {
  for (const stored of part.manifest.files) {
    const verdict = (await changeOf(part, stored)) ?? verdictOf(join(part.path, stored.path))
    if (!verdict.sound) yield verdict
  }
}

/** What the files of a single backup cannot show themselves: that one has changed or is missing, or a segment is. */
export async function verdictsOfManifest(path: string): Promise<Verdict[]> {
  const part = await readPart(path).catch(error => (error as Error).message)
  if (typeof part === 'string') return [failed(path, part)]
  if (part.manifest.store !== undefined) return []
  const verdicts = problemsOf(await coverageOf([part], part.manifest.nodes === 1)).map(problem => failed(path, problem))
  for (const stored of part.manifest.files) {
    const change = await changeOf(part, stored)
    if (change !== null) verdicts.push(change)
  }
  return verdicts
}

async function changeOf({ path }: Part, stored: StoredFile): Promise<Verdict | null> {
  const file = join(path, stored.path)
  if (isBackupPath(stored.path) && (await isIntact(file, stored))) return null
  return failed(file, 'it is missing, or does not match its checksum in backup.json')
}

function failed(file: string, message: string): Verdict {
  return { file, format: 'unknown', sound: false, entries: 0, problems: [{ position: null, message }], notes: [] }
}

/** Lists the store, because the cluster may have deleted objects since the backup. */
async function problemsInStore({ store }: Coverage, given: string | undefined): Promise<string[]> {
  if (store === null || store.segments.length === 0) return []
  const { clusterId, segments } = store
  const url = given ?? store.url
  const keysOf = ({ partition, segment }: (typeof segments)[number]) =>
    segment.archive.map(({ base, object }) => partitionObjectKey({ clusterId, partition, base, object }))
  const absent = new Set(segments.flatMap(keysOf))
  try {
    await withStore(url, true, new AbortController().signal, async objects => {
      for (const folder of new Set([...absent].map(key => key.slice(0, key.lastIndexOf('/') + 1))))
        for await (const { entries } of pagesOf(objects, folder)) for (const { key } of entries) absent.delete(key)
    })
  } catch (error) {
    const unknown = `${counted(segments.length, 'segment')} in the object store ${url} cannot be checked`
    return [`${unknown}: ${(error as Error).message}; --store gives another URL for it`]
  }
  const gone = segments.filter(each => keysOf(each).some(key => absent.has(key)))
  return segmentsText(`neither a part nor the object store ${url} has`, gone)
}
