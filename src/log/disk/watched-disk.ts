/**
 * A `Disk` that reports its operations to the hang detector of the data disk, or to that of the journal's disk. It also
 * makes the reads, writes and syncs of segment files wait for a thread (`disk-threads.ts`).
 */
import { type Disk, type DiskFile, defaultDiskThreads } from '../../io/disk.ts'
import { DiskThreads, type ThreadUse } from './disk-threads.ts'
import type { HangDetector } from './hang-detector.ts'
import { cacheFolder, journalFolder, topicsFolder } from './paths.ts'

type Run = <T>(use: ThreadUse, operation: () => Promise<T>) => Promise<T>

const isOfJournal = (path: string) => path.startsWith(journalFolder)

export function watchedDisk(disk: Disk, data: HangDetector, journal: HangDetector): Disk {
  const at = (path: string) => (isOfJournal(path) ? journal : data)
  const threads = new DiskThreads(() => disk.threads?.() ?? defaultDiskThreads)
  const runFor = (path: string): Run => {
    if (!path.startsWith(topicsFolder) && !path.startsWith(cacheFolder)) return (_use, operation) => operation()
    return (use, operation) => threads.run(use, operation)
  }
  return {
    hasJournalApart: disk.hasJournalApart === true,
    isKept: path => disk.isKept?.(path) === true,
    open: async (path, mode) => watchedFile(await at(path).watch(disk.open(path, mode)), at(path), runFor(path), path),
    list: path => at(path).watch(disk.list(path)),
    makeDirectory: path => at(path).watch(disk.makeDirectory(path)),
    rename: (from, to) => at(from).watch(disk.rename(from, to)),
    // The removal of segment files is not watched, because it is slow on purpose.
    remove: path => (path.startsWith(topicsFolder) ? disk.remove(path) : at(path).watch(disk.remove(path))),
    removeDirectory: path => at(path).watch(disk.removeDirectory(path)),
    syncDirectory: path => runFor(path)('flush', () => at(path).watch(disk.syncDirectory(path))),
    // Not watched, because an idle node checks its free space too, and must not start a timer.
    space: path => disk.space(path),
  }
}

function watchedFile(file: DiskFile, detector: HangDetector, run: Run, path: string): DiskFile {
  const isJournal = isOfJournal(path)
  // Compaction, repairs and the filling of seal files write in synced pieces, under a temporary name.
  const syncedUse = path.endsWith('.tmp') ? 'other' : 'flush'
  const scan = file.scan?.bind(file)
  const readBatches = file.readBatches?.bind(file)
  return {
    read: (target, position) => run('other', () => detector.watch(file.read(target, position))),
    write: (chunks, position) => run('flush', () => detector.watch(file.write(chunks, position))),
    writeSynced(chunks, position) {
      // The journal reports its commits itself, which saves each of them a promise.
      if (isJournal) return file.writeSynced(chunks, position)
      return run(syncedUse, () => detector.watch(file.writeSynced(chunks, position), true))
    },
    sync: () => run('flush', () => detector.watch(file.sync(), true)),
    truncate: size => detector.watch(file.truncate(size)),
    size: () => detector.watch(file.size()),
    close: () => detector.watch(file.close()),
    ...(scan && { scan: (target, position) => run('other', () => detector.watch(scan(target, position))) }),
    ...(readBatches && { readBatches: (...what) => run('other', () => detector.watch(readBatches(...what))) }),
  }
}
