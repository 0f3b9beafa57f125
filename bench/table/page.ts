/** Rewrites a generated block of a Markdown file. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../../test/support/source.ts'

export function writeBlock(name: string, text: string, path = 'docs/benchmarks.md'): void {
  const page = join(root, path)
  const open = `<!-- ${name} -->`
  const close = `<!-- /${name} -->`
  const old = readFileSync(page, 'utf8')
  const from = old.indexOf(open)
  const to = old.indexOf(close)
  if (from < 0 || to < from) throw new Error(`${page} has no block ${open}`)
  writeFileSync(page, `${old.slice(0, from)}${open}\n\n${text}\n\n${old.slice(to)}`)
}
