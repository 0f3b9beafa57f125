/**
 * Puts the buffers of direct I/O into huge pages, through the add-on `huge-pages.c`. For a megabyte in ordinary pages,
 * the kernel pins 256 pages and gives the drive as many addresses. In a huge page it is one piece
 * (decision 33).
 */
import { readFile } from 'node:fs/promises'
import { type AdviseHugePages, hugePageBytes, setHugePages } from '../disk/aligned-memory.ts'
import { type LoadOptions, loadAddOn } from './add-on.ts'

/** Returns whether the buffers ask for huge pages from now on. */
export async function useHugePages(options: LoadOptions): Promise<boolean> {
  const mode = await readFile('/sys/kernel/mm/transparent_hugepage/enabled', 'latin1').catch(() => '')
  if (mode.includes('[never]')) {
    options.tell('transparent huge pages are disabled')
    return false
  }
  const loaded = await loadAddOn<{ advise: AdviseHugePages }>({ name: 'huge-pages', trial }, options)
  if (loaded !== null) setHugePages(loaded.exports.advise)
  return loaded !== null
}

async function trial() {
  const program = `process.stdout.write(typeof addOn.advise(Buffer.alloc(${2 * hugePageBytes}), ${hugePageBytes}))`
  return { program, prints: Buffer.from('number') }
}
