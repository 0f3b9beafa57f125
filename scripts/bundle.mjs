// Makes the programs of dist/ out of the sources: a broker needs 600 of those, and starts in half the time with a few files. They lie side
// by side in one folder, so that each finds the others whichever of them it has become a part of.
import { hash } from 'node:crypto'
import { copyFileSync, globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join, relative, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'
import { minifySync } from 'rolldown/utils'
import { consoleFiles } from './console.mjs'

const entries = {
  index: 'index',
  testing: 'testing',
  queue: 'queue',
  kafka: 'kafka',
  errors: 'base/errors',
  'check-node': 'embed/check-node',
  main: 'cli/main',
  'compile-cache': 'cli/compile-cache',
  'warm-up': 'cli/warm-up',
  'compute-worker': 'platform/compute/compute-worker',
  'compaction-worker': 'platform/compute/compaction-worker',
  'search-worker': 'platform/compute/search-worker',
  'schema-worker': 'platform/compute/schema-worker',
  'table-worker': 'platform/compute/table-worker',
}

/** The package `tidelog-nestjs`. It has its own copy of the clients, in a folder that the main package leaves out. */
const nestjsEntries = { kafka: 'nestjs/kafka', queue: 'nestjs/queue' }

/** V8 keeps a file with any other character in two bytes for each, and reads it slower. */
const inLatin1 = {
  name: 'in-latin1',
  renderChunk: code => code.replace(/[\u0100-\uffff]/g, one => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`),
}

/** White space would add over 100 kB to the tarball. Only a line for each statement stays, for stack traces. */
const inLines = {
  name: 'in-lines',
  generateBundle(_options, files) {
    for (const file of Object.values(files)) {
      const { code } = file
      const starts = [0]
      const visit = node => {
        if (Array.isArray(node.body)) for (const { start } of node.body) starts.push(start)
        for (const key in node) if (typeof node[key] === 'object' && node[key] !== null) visit(node[key])
      }
      if (code) visit(this.parse(code))
      const cuts = [...new Set(starts)].sort((a, b) => a - b)
      file.code &&= cuts.map((start, at) => code.slice(start, cuts[at + 1])).join('\n')
    }
  },
}

/**
 * Keeps the names of private methods for stack traces, by disguising `#name`, which the minifier would always rename.
 * Fields do not show there. The minifier's own names have up to two letters, so no kept one may be as short.
 */
const privateNamesKept = {
  name: 'private-names-kept',
  renderChunk(code) {
    const called = new Set(code.match(/#[a-z]\w{2,}(?=\()/g))
    return code.replace(/(?<=[.\s*(!])#[a-z]\w*/g, name => (called.has(name) ? `__private__${name.slice(1)}` : name))
  },
  generateBundle(_options, files) {
    for (const file of Object.values(files)) file.code &&= file.code.replaceAll('__private__', '#')
  },
}

/** Stack traces and profiles show these names. */
const keepNames = { function: true, class: true }

/** Only test runners load the second copy of the broker, so it keeps only the names of public methods. */
const smallBroker = {
  name: 'small-broker',
  renderChunk(code, { fileName, moduleIds }) {
    if (!moduleIds.some(id => id.endsWith(join('src', 'embed', 'broker.ts')))) return null
    return minifySync(fileName, code, { mangle: { toplevel: true } }).code
  },
}

/** Takes the errors from their own entry, so that all entry points have the same class `TidelogError`. */
const sharedErrors = {
  name: 'shared-errors',
  async resolveId(name, importer) {
    const isErrors = (await this.resolve(name, importer))?.id.endsWith(join('src', 'base', 'errors.ts'))
    return isErrors ? { id: './errors.js', external: 'absolute' } : null
  },
}

const root = fileURLToPath(new URL('..', import.meta.url))

/**
 * Ends the name of each chunk, so that a running broker cannot load one of another build. A hash for each chunk would
 * not compress, and hundreds of imports repeat them.
 */
const inputs = globSync(['src/**/*.ts', 'scripts/bundle.mjs', 'package-lock.json'], { cwd: root }).sort()
const buildId = hash('sha256', Buffer.concat(inputs.map(file => readFileSync(join(root, file))))).slice(0, 8)

/**
 * Rolldown makes a chunk for each combination of dynamic imports that needs a module. Those were hundreds, and linking them took
 * most of a start. So the modules that the same programs load share a chunk. A program is the matching files and their imports.
 */
const programs = {
  queue: /^queue\.ts/,
  main: /^cli\/main\.ts/,
  commands: /^cli\/(acl|client|consume|group|health|produce|queue|table|tenant|topic|user)\//,
  start: /^cli\/start\//,
  server: /^server\/server\.ts/,
}
/** These only divide the chunks above, so that they can run without the whole broker. Their own modules are left to Rolldown. */
const otherPrograms = [
  /^cli\/(?!embedded-server\/(?!command)|start|warm-up)|^platform\/(native|store)\//,
  /-worker\.ts/,
]

/** Returns each module's chunk. A module's imports are in all its programs and need none but its packages, so no cycle arises. */
function chunksOf(context) {
  const withImports = ids => {
    const found = new Set(ids)
    for (const id of found) for (const imported of context.getModuleInfo(id).importedIds) found.add(imported)
    return found
  }
  const pathOf = id => relative(join(root, 'src'), id).replaceAll(sep, '/')
  const sources = [...context.getModuleIds()].filter(id => id.endsWith('.ts'))
  const loaded = [...Object.values(programs), ...otherPrograms].map(files =>
    withImports(sources.filter(id => files.test(pathOf(id)))),
  )
  const names = new Map()
  const chunks = new Map()
  for (const id of sources.sort()) {
    const program = Object.keys(programs).find((_, at) => loaded[at].has(id))
    if (program === undefined || context.getModuleInfo(id).isEntry) continue
    // No program may get a package that it does not need.
    const packages = [...withImports([id])].filter(name => /^(?!node:)[@a-z][^:]*$/.test(name))
    const kind = `${loaded.map(modules => modules.has(id))} ${packages.sort()}`
    if (!names.has(kind)) names.set(kind, `${program}${names.size}`)
    chunks.set(id, names.get(kind))
  }
  return chunks
}

function mergedChunks() {
  let chunks
  return {
    name: 'merged-chunks',
    options: options => ({
      ...options,
      preserveEntrySignatures: 'allow-extension',
      checks: { ineffectiveDynamicImport: false },
    }),
    buildEnd() {
      chunks = chunksOf(this)
    },
    outputOptions: options => ({
      ...options,
      codeSplitting: {
        includeDependenciesRecursively: false,
        groups: [{ debugName: 'programs', name: id => chunks.get(id) ?? null }],
      },
    }),
  }
}

/** `bundled`: the packages that become part of the output. */
function bundle({ names, format, ending, bundled = [], plugins = [], sources = entries, dir = 'dist' }) {
  return build({
    cwd: root,
    input: Object.fromEntries(names.map(name => [name, `./src/${sources[name]}.ts`])),
    platform: 'node',
    // The oldest Node that the package promises.
    transform: { target: 'node22' },
    // Packages stay what they are; only what stands for newer syntax comes along. Asked again with the path that a name has led to.
    external: (name, _from, isResolved) =>
      !isResolved && /^[^./]/.test(name) && !name.startsWith('@oxc-project/runtime/') && !bundled.includes(name),
    logLevel: 'warn',
    experimental: { attachDebugInfo: 'none' },
    plugins: [...plugins, inLatin1, format === 'esm' && [inLines, privateNamesKept]],
    output: {
      dir,
      format,
      entryFileNames: `[name].${ending}`,
      chunkFileNames: `[name]-${buildId}.${ending}`,
      dynamicImportInCjs: false,
      keepNames: true,
      comments: false,
      minify: {
        mangle: { toplevel: true, keepNames },
        compress: { keepNames },
        codegen: { removeWhitespace: true },
      },
    },
  })
}

await bundle({
  names: Object.keys(entries).filter(name => name !== 'kafka'),
  format: 'esm',
  ending: 'js',
  plugins: [mergedChunks()],
})
// Built with the broker, the Kafka client would be over 30 files, which take twice the time to import.
await bundle({ names: ['kafka'], format: 'esm', ending: 'js', plugins: [sharedErrors] })

// For loaders that cannot require an ES module, Jest above all. jose exists only as one, so it is included, with its license. The
// worker threads are loaded by Node itself, and stay the ones above.
await bundle({
  names: ['index', 'testing', 'queue', 'kafka', 'check-node'],
  format: 'cjs',
  ending: 'cjs',
  bundled: ['jose'],
  plugins: [smallBroker],
})

// The bundler's helper functions are part of every program.
for (const [name, file] of Object.entries({ jose: 'LICENSE.md', rolldown: 'LICENSE' })) {
  const home = dirname(createRequire(import.meta.url).resolve(`${name}/package.json`))
  copyFileSync(join(home, file), join(root, 'dist', `${name}-${file}`))
}

const nestjs = { names: Object.keys(nestjsEntries), sources: nestjsEntries, dir: 'dist/nestjs' }
await bundle({ ...nestjs, format: 'esm', ending: 'js' })
await bundle({ ...nestjs, format: 'cjs', ending: 'cjs' })

// webpack fails on the native codecs before any check can run. Its export condition gives it these files, which load the
// installed package at run time.
for (const [entry, name] of [
  ['index', 'tidelog'],
  ['testing', 'tidelog/testing'],
]) {
  const loader = `let load
try {
  load = process.getBuiltinModule('node:module').createRequire(__filename)
  load.resolve('${name}')
} catch {
  throw new Error('The broker cannot run from a bundle: keep tidelog external, and install it where the bundle runs.')
}
module.exports = { ...load('${name}') }
`
  writeFileSync(join(root, 'dist', `${entry}.webpack.cjs`), loader)
}

mkdirSync(join(root, 'dist', 'console'), { recursive: true })
for (const [name, content] of Object.entries(await consoleFiles())) {
  writeFileSync(join(root, 'dist', 'console', name), content)
}
