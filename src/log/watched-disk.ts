/** A `Disk` that reports its operations to the hang detector of the data disk, or to that of the journal's disk. */
import type { Disk, DiskFile } from '../io/disk.ts'
import type { HangDetector } from './hang-detector.ts'
import { journalFolder } from './journal-files.ts'
import { topicsFolder } from './paths.ts'

export function watchedDisk(disk: Disk, data: HangDetector, journal: HangDetector): Disk {
  const isOfJournal = (path: string) => path.startsWith(journalFolder)
  const at = (path: string) => (isOfJournal(path) ? journal : data)
  return {
    hasJournalApart: disk.hasJournalApart === true,
    isKept: path => disk.isKept?.(path) === true,
    open: async (path, mode) => watchedFile(await at(path).watch(disk.open(path, mode)), at(path), isOfJournal(path)),
    list: path => at(path).watch(disk.list(path)),
    makeDirectory: path => at(path).watch(disk.makeDirectory(path)),
    rename: (from, to) => at(from).watch(disk.rename(from, to)),
    // The removal of segment files is not watched, because it is slow on purpose.
    remove: path => (path.startsWith(topicsFolder) ? disk.remove(path) : at(path).watch(disk.remove(path))),
    removeDirectory: path => at(path).watch(disk.removeDirectory(path)),
    syncDirectory: path => at(path).watch(disk.syncDirectory(path)),
    // Not watched, because an idle node checks its free space too, and must not start a timer.
    space: path => disk.space(path),
  }
}

function watchedFile(file: DiskFile, detector: HangDetector, isOfJournal: boolean): DiskFile {
  const [scan, lend] = [file.scan?.bind(file), file.lend?.bind(file)]
  return {
    read: (target, position) => detector.watch(file.read(target, position)),
    write: (chunks, position) => detector.watch(file.write(chunks, position)),
    writeSynced(chunks, position) {
      const writing = file.writeSynced(chunks, position)
      // The journal reports its commits itself, which saves each of them a promise.
      return isOfJournal ? writing : detector.watch(writing, true)
    },
    sync: () => detector.watch(file.sync(), true),
    truncate: size => detector.watch(file.truncate(size)),
    size: () => detector.watch(file.size()),
    close: () => detector.watch(file.close()),
    ...(scan && { scan: (target, position) => detector.watch(scan(target, position)) }),
    ...(lend && { lend }),
  }
}
