/**
 * `npm run bench` measures the table of docs/benchmarks.md; `-- --help` lists what else there is to measure, and how.
 * A benchmark says both in its first comment.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const usage = /node bench\/(?<name>[a-z-]+)\.ts ?(?<options>[^`\n]*)/

interface Benchmark {
  readonly name: string
  readonly options: string
  readonly about: string
}

function benchmarks(): Benchmark[] {
  return readdirSync(import.meta.dirname)
    .filter(file => file.endsWith('.ts'))
    .map(file => readFileSync(join(import.meta.dirname, file), 'utf8'))
    .flatMap(source => {
      const comment = source.slice(source.indexOf('/**') + 3, source.indexOf('*/'))
      const { name = '', options = '' } = usage.exec(comment)?.groups ?? {}
      return name === '' ? [] : [{ name, options, about: firstSentence(comment) }]
    })
}

function firstSentence(comment: string): string {
  const text = comment
    .replaceAll(/^ \* ?/gm, '')
    .replaceAll(/\s+/g, ' ')
    .trim()
  return text.slice(0, text.search(/\.( |$)/))
}

const given = process.argv.slice(2)
const all = benchmarks()
const isForTable = (word = 'quick') => word === 'quick' || (word.startsWith('--') && word !== '--help')
const [name, ...rest] = isForTable(given[0]) ? ['table', ...given] : given
if (all.some(benchmark => benchmark.name === name)) {
  process.argv.splice(2, process.argv.length, ...rest)
  await import(`./${name}.ts`)
} else {
  console.log('npm run bench -- NAME [OPTIONS]; without a name it is the table\n')
  for (const { name, options, about } of all) console.log(`${`${name} ${options}`.trim()}\n    ${about}`)
  if (name !== '--help') {
    console.error(`\nthere is no benchmark called ${name}`)
    process.exitCode = 2
  }
}
