/** `tidelog inspect --check` of a backup set: whether it is complete. */
import { join } from 'node:path'
import { pagesOf } from '../../io/object-store.ts'
import { partitionObjectKey } from '../../objects/keys.ts'
import { disklessNote, isBackupPath, isIntact, type Stored } from '../backup-folder/folder.ts'
import { type Coverage, coverageOf, problemsOf, segmentsText } from '../backup-folder/set-coverage.ts'
import { partName, partOf, readSet } from '../backup-folder/set-folder.ts'
import { withStore } from '../client/object-store.ts'
import { counted } from '../terminal/output.ts'
import { type Verdict, verdictOf } from './verdict.ts'

export const setFormat = 'backup set'

/** Returns the verdicts of the files that have a problem, and last that of the set. */
export async function verdictsOfSet(path: string, storeUrl: string | undefined): Promise<Verdict[]> {
  const set = await readSet(path).catch(error => (error as Error).message)
  if (typeof set === 'string') return [verdictOfSet(path, 0, [set], [])]
  const parts: Stored[] = []
  const problems: string[] = []
  for (const { nodeId } of set.manifest.parts) {
    const part = await partOf(set, nodeId)
    if (part === null) problems.push(`${partName(nodeId)} has no readable backup.json of this node`)
    else parts.push(part)
  }
  const unsound: Verdict[] = []
  for (const part of parts) for await (const verdict of unsoundFiles(part)) unsound.push(verdict)
  if (unsound.length > 0) problems.push(`it has ${counted(unsound.length, 'missing or corrupt file')}`)
  const coverage = await coverageOf(parts)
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
async function* unsoundFiles({ path, manifest }: Stored): AsyncGenerator<Verdict> {
  for (const stored of manifest.files) {
    const file = join(path, stored.path)
    if (isBackupPath(stored.path) && (await isIntact(file, stored))) {
      const verdict = verdictOf(file)
      if (!verdict.sound) yield verdict
    } else {
      const problems = [{ position: null, message: 'it is missing, or does not match its checksum in backup.json' }]
      yield { file, format: 'unknown', sound: false, entries: 0, problems, notes: [] }
    }
  }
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
