/** One `Disk` over a data directory and a journal directory. Both have the same layout, so paths stay as they are. */
import type { Disk } from '../../io/disk.ts'
import { journalFolder } from '../../log/disk/paths.ts'

export function withJournalOn(data: Disk, journal: Disk): Disk {
  /**
   * Journal files that a backup has set aside. They stay on the journal's disk, because a rename cannot cross file
   * systems.
   */
  const setAside = new Set<string>()
  const diskOf = (path: string) =>
    path === journalFolder || path.startsWith(`${journalFolder}/`) || setAside.has(path) ? journal : data
  return {
    hasJournalApart: true,
    ...(data.threads && { threads: data.threads.bind(data) }),
    open: (path, mode) => diskOf(path).open(path, mode),
    async list(path) {
      const names = await diskOf(path).list(path)
      // Hide the `journal` entry: it only points to the journal directory, and exists before any data does.
      return path === '.' ? names.filter(name => name !== journalFolder) : names
    },
    makeDirectory: path => diskOf(path).makeDirectory(path),
    async rename(from, to) {
      const disk = diskOf(from)
      if (disk === diskOf(to)) return disk.rename(from, to)
      await disk.makeDirectory(to.slice(0, to.lastIndexOf('/')))
      await disk.rename(from, to)
      setAside.add(to)
    },
    async remove(path) {
      await diskOf(path).remove(path)
      setAside.delete(path)
    },
    removeDirectory: path => diskOf(path).removeDirectory(path),
    async syncDirectory(path) {
      await diskOf(path).syncDirectory(path)
      if (path === '.') await journal.syncDirectory(path)
    },
    space: (path = '.') => diskOf(path).space(path),
  }
}
