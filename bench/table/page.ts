/** Rewrites a generated block of docs/benchmarks.md. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../../test/support/source.ts'

const page = join(root, 'docs', 'benchmarks.md')

export function writeBlock(name: string, text: string): void {
  const [open, close] = [`<!-- ${name} -->`, `<!-- /${name} -->`]
  const old = readFileSync(page, 'utf8')
  const [from, to] = [old.indexOf(open), old.indexOf(close)]
  if (from < 0 || to < from) throw new Error(`${page} has no block ${open}`)
  writeFileSync(page, `${old.slice(0, from)}${open}\n\n${text}\n\n${old.slice(to)}`)
}
