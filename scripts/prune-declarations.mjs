// The compiler declares every source file. A program can import only the declarations that the package's entry points lead to, so the
// others are removed from dist/.
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = fileURLToPath(new URL('..', import.meta.url))
const dist = join(root, 'dist')
const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))

const needed = new Set(Object.values(exports).flatMap(({ types }) => (types === undefined ? [] : [join(root, types)])))
for (const file of needed) {
  for (const [, path] of readFileSync(file, 'utf8').matchAll(/["'](\.{1,2}\/[^"']+)\.ts["']/g))
    needed.add(join(dirname(file), `${path}.d.ts`))
}
for (const name of readdirSync(dist, { recursive: true })) {
  if (name.endsWith('.d.ts') && !needed.has(join(dist, name))) rmSync(join(dist, name))
}
