/** Builds @confluentinc/kafka-javascript into a cache, and loads it from there. */
import { existsSync, globSync, mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { missingRegistry, mustRun } from './commands.ts'
import { root } from './source.ts'
import { skipWithout } from './tools.ts'

const name = '@confluentinc/kafka-javascript'
const version = '1.11.1'

/** An optimized build takes minutes longer. Only a benchmark needs it. */
type Build = 'quick' | 'optimized'

const homeOf = (build: Build) =>
  join(root, 'conformance', '.cache', `confluent-javascript-${version}-${process.versions.modules}-${build}`)

export const loadConfluent = (build: Build) => createRequire(join(homeOf(build), 'package.json'))(name).KafkaJS

export const noConfluent = process.platform === 'linux' ? skipWithout('c++') || skipWithout('make') : 'needs Linux'

/**
 * The package's own installation downloads from hosts other than the registry, so this compiles the sources that it
 * contains. Returns why that is not possible, or null.
 */
export async function installConfluent(build: Build): Promise<string | null> {
  const home = homeOf(build)
  const cwd = join(home, 'node_modules', name)
  const addOn = join(cwd, 'confluent-kafka-javascript.node')
  if (existsSync(join(cwd, 'build'))) return null
  mkdirSync(home, { recursive: true })
  writeFileSync(join(home, 'package.json'), '{ "private": true }')
  const why = await missingRegistry(
    { cwd: home },
    'npm',
    'install',
    '--ignore-scripts',
    '--no-audit',
    '--prefer-offline',
    `${name}@${version}`,
  )
  if (why !== null) return why
  const library = { cwd: join(cwd, 'deps', 'librdkafka'), timeoutMs: 900_000 }
  const without = ['debug-symbols', 'ssl', 'gssapi', 'curl', 'zlib', 'zstd', 'lz4-ext']
  if (build === 'quick') without.push('optimization')
  await mustRun(library, 'bash', './configure', '--no-download', ...without.map(feature => `--disable-${feature}`))
  await mustRun(library, 'make', '-j2', '-C', 'src', 'librdkafka.a')
  await mustRun(library, 'make', '-j2', '-C', 'src-cpp', 'librdkafka++.a')
  // As one file, so that Node's headers are compiled once. common.cc specializes templates that the others use.
  const sources = new Set(['src/common.cc', ...globSync('src/*.cc', { cwd })])
  writeFileSync(join(cwd, 'all.cc'), [...sources].map(file => `#include "${file}"\n`).join(''))
  const c = 'deps/librdkafka/src'
  const cpp = 'deps/librdkafka/src-cpp'
  const includes = ['.', c, cpp, '../../nan', join(process.execPath, '../../include/node')].map(path => `-I${path}`)
  const inputs = ['all.cc', `${cpp}/librdkafka++.a`, `${c}/librdkafka.a`]
  const flags = ['-std=c++20', '-w', '-shared', '-fPIC', build === 'quick' ? '-O0' : '-O2']
  await mustRun({ cwd }, 'c++', ...flags, ...includes, ...inputs, '-o', addOn)
  mkdirSync(join(cwd, 'build'))
  renameSync(addOn, join(cwd, 'build', 'confluent-kafka-javascript.node'))
  return null
}
