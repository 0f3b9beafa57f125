/** The output of `tidelog backup`. */
import { basename } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { segmentsText } from '../backup-folder/coverage.ts'
import { bytesOf, disklessNote } from '../backup-folder/part.ts'
import type { Copied, Taken } from '../backup-folder/take.ts'
import { CliError } from '../terminal/failure.ts'
import type { OutputFlags } from '../terminal/options.ts'
import { bytesText, counted, note, show, tableOf } from '../terminal/output.ts'
import { say } from '../terminal/say.ts'
import type { CopiedNodes } from './cluster-copy.ts'
import { tablesNote, volumesNote } from './store-backup.ts'

const namedMax = 5

/** Throws if the backup is not sound. */
export async function report(taken: Taken<Copied | CopiedNodes>, { output }: OutputFlags): Promise<void> {
  const { made, copied, corrupt, removed, spared, others } = taken
  const { path, takenAtMs, isSet } = made
  const { copies, problems } = copied
  const coverage = 'coverage' in copied ? copied.coverage : null
  const missingNodes = [...(coverage?.missingNodes ?? [])]
  const inStore = coverage?.store?.segments ?? []
  const parts = copies.map(({ manifest, downloadedBytes, storedBytes }) => ({
    node: manifest.nodeId,
    takenAtMs: manifest.takenAtMs,
    files: manifest.files.length,
    bytes: bytesOf(manifest),
    newBytes: downloadedBytes,
    storedBytes,
  }))
  const total = (field: keyof (typeof parts)[number]) => parts.reduce((sum, part) => sum + part[field], 0)
  const row = {
    path,
    files: total('files'),
    bytes: total('bytes'),
    newBytes: total('newBytes'),
    storedBytes: total('storedBytes'),
  }
  const node = isSet ? made.namedNodeId : parts[0]?.node
  const damaged = copies.find(({ manifest }) => manifest.nodeId === node)?.damaged ?? []
  await show(output, {
    data: {
      ...row,
      takenAtMs,
      ...(node !== undefined && { node, damaged: damaged.map(file => file.replace(/^objects\//, '')) }),
      complete: problems.length === 0,
      parts,
      problems: [...problems],
      missingNodes,
      segmentsInStore: inStore.length,
      removed: namesOf(removed),
      spared: namesOf([...spared.keys()]),
      corruptBackups: namesOf(corrupt.backups),
    },
    names: () => [path],
    table: () =>
      tableOf<typeof row>(
        [
          { title: isSet ? 'set' : 'backup', of: each => each.path },
          ...(isSet ? [{ title: 'nodes', of: () => `${parts.length} of ${parts.length + missingNodes.length}` }] : []),
          { title: 'files', of: each => each.files, right: true },
          { title: 'size', of: each => bytesText(each.bytes), right: true },
          { title: 'copied', of: each => bytesText(each.storedBytes), right: true },
        ],
        [row],
      ),
  })
  if (copies.some(({ manifest }) => manifest.hasDisklessTopics === true)) note(disklessNote)
  if (copies[0]?.manifest.store?.lacksVolumes === true) note(volumesNote)
  if (copies[0]?.manifest.store?.lacksTables === true) note(tablesNote)
  for (const text of segmentsText('only the object store has', inStore)) note(text)
  if (corrupt.files.length > 0) {
    const backups = namesOf(corrupt.backups).join(', ')
    say(
      `${firstOf(corrupt.files)}: missing or corrupt, so this run did not reuse it; these earlier backups cannot be restored whole: ${backups}`,
    )
  }
  if (removed.length > 0) note(`${counted(removed.length, isSet ? 'older set' : 'older backup')} removed`)
  for (const [backup, why] of spared) note(`${backup.path} stays beyond --keep, as ${why}`)
  if (others.length > 0)
    note(`--keep leaves ${counted(others.length, 'backup')} of other or unknown clusters or nodes: ${firstOf(others)}`)
  if (problems.length === 0) return
  for (const problem of problems) say(problem)
  throw new CliError(exitCodes.runtime, `${path} is incomplete; no sound backup was deleted`)
}

const namesOf = (backups: readonly { readonly path: string }[]) => backups.map(({ path }) => basename(path))

const firstOf = (paths: readonly string[]) =>
  `${paths.slice(0, namedMax).join(', ')}${paths.length > namedMax ? ', and others' : ''}`
