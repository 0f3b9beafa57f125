/**
 * `node scripts/crate-licenses.ts` writes `crate-licenses.txt`, the licences of the Rust crates in the native packages of the
 * codecs and the checksum. Those packages name none of them. It needs Cargo from rustup, and builds nothing.
 *
 * After an update of such a package, compare `dependencies` with its Cargo.toml, and run this again.
 */
import { execFileSync } from 'node:child_process'
import { globSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import manifest from '../package.json' with { type: 'json' }

const packages = ['@node-rs/crc32', 'lz4-napi', 'snappy'] as const

const dependencies = `
crc32c = "0.6"
crc32fast = "1"
lz4_flex = "0.13"
mimalloc-safe = "0"
napi = { version = "3", features = ["serde-json", "web_stream"] }
snap = "1"

# Rust's standard library brings these.
addr2line = { version = "0.25", default-features = false }
hashbrown = { version = "0.17", default-features = false }
libc = "0.2"
miniz_oxide = { version = "0.8", default-features = false }
object = { version = "0.37", default-features = false }
rustc-demangle = "0.1"
`

interface Crate {
  readonly name: string
  readonly license: string
  readonly authors: readonly string[]
  readonly manifest_path: string
}

using project = mkdtempDisposableSync(join(tmpdir(), 'tidelog-crates-'))
const run = (command: string, ...words: string[]) =>
  execFileSync(command, words, { cwd: project.path, encoding: 'utf8', maxBuffer: 2 ** 26 })
writeFileSync(join(project.path, 'lib.rs'), '')
writeFileSync(
  join(project.path, 'Cargo.toml'),
  `[package]\nname = "tidelog"\nedition = "2021"\n[lib]\npath = "lib.rs"\n[dependencies]${dependencies}`,
)

// Macros and build scripts leave none of their own code in a binary.
const tree = run('cargo', 'tree', '--quiet', '--target=all', '--edges=normal,no-proc-macro', '--prefix=none')
const linked = new Set(tree.match(/^\S+/gm)?.slice(1))
const crates: Crate[] = JSON.parse(run('cargo', 'metadata', '--quiet', '--format-version=1')).packages
const mit = readFileSync(join(run('rustc', '--print=sysroot').trim(), 'share/doc/rust/licenses/MIT.txt'), 'utf8')
const mitOf = (holders: string) => mit.replace('<year> <copyright holders>', holders).trim()

const byText = Map.groupBy(
  crates.filter(({ name }) => linked.has(name)),
  licenseOf,
)
const sections = [
  `The Rust crates in ${packages.map(name => `${name} ${manifest.dependencies[name]}`).join(', ')}
Not each platform has all of them. Where a crate offers a choice of licences, this is the MIT License.`,
  `The Rust standard library\n\n${mitOf('The Rust Project Developers')}`,
  ...[...byText].map(([text, sharing]) => `${sharing.map(({ name }) => name).join(', ')}\n\n${text}`),
]
writeFileSync(join(import.meta.dirname, 'crate-licenses.txt'), `${sections.join(`\n\n${'='.repeat(80)}\n`)}\n`)

/** Subfolders have the licences of included C libraries. */
function licenseOf({ name, license, authors, manifest_path }: Crate): string {
  const cwd = dirname(manifest_path)
  const files = globSync('**/{LICENSE,COPYING}*', { cwd }).sort()
  const chosen = files.some(file => file.includes('MIT')) ? files.filter(file => file.includes('MIT')) : files
  if (chosen.length > 0)
    return [...new Set(chosen.map(file => readFileSync(join(cwd, file), 'utf8').trim()))].join('\n\n')
  if (license !== 'MIT' || authors.length === 0) throw new Error(`The crate ${name} has no licence file.`)
  return mitOf(authors.map(author => author.replace(/ <.*/, '')).join(', '))
}
