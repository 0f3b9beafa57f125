// The compiler declares everything in every source file. A program can use only what the package's entry points lead to, so the
// other declarations are removed from dist/. They are followed by name: one public type must not bring its file's other types
// along, and with those most of the broker.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = fileURLToPath(new URL('..', import.meta.url))
const dist = join(root, 'dist')
const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))

/** The compiler begins each top-level statement in the first column, after its comment. */
const statementStart = /(?<!\*\/\n)^(?=(?:\/\*\*(?:(?!\*\/).)*\*\/\n)*(?:import|export|declare|interface|type) )/ms
const declaration = /^(?:export )?(?:declare )?(?:abstract )?(?:class|const|let|function|interface|type) ([\w$]+)/m
const listOfNames = /^(import|export)(?: type)? \{(.*)\}(?: from ['"](.+)['"])?;/m
/** Stands for all the names of a file. */
const all = '*'

/** By path: the statements of each file that is needed, and the names that are needed in it. */
const files = new Map()

for (const { types } of Object.values(exports)) if (types !== undefined) need(join(root, types.require), all)
const nestjsEntries = ['kafka', 'queue']
for (const name of nestjsEntries) need(join(dist, 'types', 'nestjs', `${name}.d.ts`), all)
for (const name of readdirSync(dist, { recursive: true })) {
  if (!name.endsWith('.d.ts')) continue
  const path = join(dist, name)
  const file = files.get(path)
  if (file === undefined) rmSync(path)
  else if (!file.needed.has(all)) writeFileSync(path, neededTextOf(file))
}
// The declarations count as CommonJS, which both kinds of module can import. So `import` and `require` share their classes.
writeFileSync(join(dist, 'types', 'package.json'), '{ "type": "commonjs" }\n')
for (const { types } of Object.values(exports)) {
  if (types !== undefined)
    writeFileSync(join(root, types.default), `export * from './types/${basename(types.require, '.d.ts')}.js';\n`)
}
mkdirSync(join(dist, 'nestjs'), { recursive: true })
for (const name of nestjsEntries)
  writeFileSync(join(dist, 'nestjs', `${name}.d.ts`), `export * from '../types/nestjs/${name}.js';\n`)

function need(path, name) {
  if (!files.has(path)) {
    files.set(path, { statements: readFileSync(path, 'utf8').split(statementStart).map(parse), needed: new Set() })
  }
  const { statements, needed } = files.get(path)
  if (needed.has(name)) return
  needed.add(name)
  const needIn = (from, other) => {
    if (from.startsWith('.')) need(join(dirname(path), from.replace(/\.ts$/, '.d.ts')), other)
  }
  for (const { code, declared, listed, from } of statements) {
    if (listed !== null) {
      for (const { original } of listed.filter(({ local }) => name === all || name === local)) {
        if (from === undefined) need(path, original)
        else needIn(from, original)
      }
    } else if (declared === null) {
      // Any other kind of import stays, with the whole of its file.
      for (const [, other] of code.matchAll(/['"](\.[^'"]+\.ts)['"]/g)) needIn(other, all)
    } else if (name === all || name === declared) {
      for (const [, other, used = all] of code.matchAll(/import\(['"](.+?)['"]\)(?:\.([\w$]+))?/g)) needIn(other, used)
      for (const [word] of code.matchAll(/[A-Za-z_$][\w$]*/g)) need(path, word)
    }
  }
}

function parse(text) {
  const code = text.replace(/\/\*.*?\*\//gs, '')
  const [, , list, from] = listOfNames.exec(code) ?? []
  const listed = list?.split(',').flatMap(entry => {
    const [, original, local = original] = /^\s*(?:type )?([\w$]+)(?: as ([\w$]+))?/.exec(entry) ?? []
    return original === undefined ? [] : [{ entry, original, local }]
  })
  return { text, code, declared: declaration.exec(code)?.[1] ?? null, listed: listed ?? null, from }
}

function neededTextOf({ statements, needed }) {
  const kept = statements.map(({ text, code, declared, listed }) => {
    if (listed === null) return declared === null || needed.has(declared) ? text : ''
    const entries = listed.filter(({ local }) => needed.has(local)).map(({ entry }) => entry)
    return entries.length === 0 ? '' : code.replace(/\{.*\}/, () => `{${entries.join(',')}}`)
  })
  // Without this, a file would export also what it only declares.
  return `${kept.join('')}export {};\n`
}
