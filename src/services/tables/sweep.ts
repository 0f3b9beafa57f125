/**
 * Deletes the files of a table that no reader can need: replaced files, old versions, and what failed commits left.
 *
 * A running query may use any version that was current within `keepMs`, by the store's clock. The oldest snapshot of
 * the first of those is the base. A file that has left the table never returns, so a file that was written for the base
 * or an earlier version is needed only if the base has it.
 */
import { TidelogError } from '../../base/errors.ts'
import { pagesOf } from '../../io/object-store.ts'
import { pathOf } from './manifests.ts'
import type { Snapshot } from './metadata.ts'
import { listVersions, readVersion, removeFiles } from './stored-tables.ts'
import { type TableFiles, versionOfFile } from './table-files.ts'
import { keepMs } from './upkeep.ts'

/** Any failed read rejects before the first deletion. */
export async function sweep(files: TableFiles): Promise<void> {
  const { tables, folder } = files
  const { versions, storeTimeMs } = await listVersions(tables, folder)
  const isOld = ({ changedMs }: { readonly changedMs: number }, ageMs = keepMs) => storeTimeMs - changedMs > ageMs
  const first = versions.findLast(one => isOld(one))
  const newest = versions.at(-1)
  const replaced = versions.filter(({ version }) => version < (first?.version ?? 0))
  // A sweep reads every manifest, so it waits until it has an hour's work.
  if (first === undefined || newest === undefined || !replaced.some(one => isOld(one, 2 * keepMs))) return

  const then = (await readVersion(tables, first)).metadata
  const now = (await readVersion(tables, newest)).metadata
  const [base, second] = then.snapshots
  const sequenceOf = (snapshot?: Snapshot) => snapshot?.['sequence-number'] ?? 0
  if (then['table-uuid'] !== now['table-uuid'] || sequenceOf(now.snapshots[0]) < sequenceOf(base))
    throw new TidelogError('CORRUPT', `version ${newest.version} in ${folder} does not follow version ${first.version}`)
  const versionMax = second === undefined ? first.version : sequenceOf(second) - 1
  const needed = new Set<string>()
  for (const snapshot of [base, now.snapshots.at(-1)]) {
    if (snapshot !== undefined) needed.add(pathOf(snapshot['manifest-list']))
    for (const manifest of await files.manifestsOf(snapshot)) {
      if (!needed.has(manifest.path)) for (const { path } of await files.filesOf(manifest)) needed.add(path)
      needed.add(manifest.path)
    }
  }
  const unneeded: string[] = []
  for (const kind of ['data/', 'manifests/']) {
    for await (const { entries } of pagesOf(tables.store, folder + kind)) {
      for (const entry of entries) {
        const path = entry.key.slice(folder.length)
        if (versionOfFile(path) <= versionMax && !needed.has(path) && isOld(entry)) unneeded.push(entry.key)
      }
    }
  }
  // The versions go last, because they make the next sweep finish an interrupted one.
  for (const keys of [unneeded, replaced.map(({ key }) => key)]) {
    for (let at = 0; at < keys.length; at += 1000) {
      // The table may have been removed and begun again, with the same keys for its versions.
      const isSame = (await listVersions(tables, folder)).versions.some(
        ({ key, changedMs }) => key === first.key && changedMs === first.changedMs,
      )
      if (!isSame || !(await tables.confirmOwnership())) return
      await removeFiles(tables, keys.slice(at, at + 1000))
    }
  }
}
