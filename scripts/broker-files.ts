/** What an archive, a wheel and a jar have in common: the broker with its Node for one platform, and the licences of its parts. */
import { globSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import { type Zippable, zipSync } from 'fflate'

const root = join(import.meta.dirname, '..')

export type Files = Map<string, Buffer>

export interface BrokerFiles {
  readonly files: Files
  /** The name of Node among `files`. */
  readonly executable: string
  readonly licenses: Files
}

/** `archive` is the folder of a release's archive, and `node` the path of Node in it. */
export function brokerFiles(archive: string, node: string): BrokerFiles {
  const executable = node.endsWith('.exe') ? 'node.exe' : 'node'
  const files: Files = new Map()
  for (const [name, path] of filesIn(archive, ['{package.json,LICENSE}', '{add-ons,bin,dist,node_modules,src}/**']))
    if (!/\.(?:d\.ts|map)$/.test(name)) files.set(name === node ? executable : name, readFileSync(path))
  const licenses = new Map([
    ['LICENSE', readFileSync(join(root, 'LICENSE'))],
    ['THIRD-PARTY-LICENSES.txt', Buffer.from(thirdPartyLicenses(archive))],
  ])
  return { files, executable, licenses }
}

/** The files below a folder, by their paths with slashes. */
export function filesIn(folder: string, patterns: readonly string[]): Map<string, string> {
  const paths = globSync([...patterns], { cwd: folder }).filter(path => statSync(join(folder, path)).isFile())
  return new Map(paths.sort().map(path => [path.replaceAll(sep, '/'), join(folder, path)]))
}

export function zipOf(files: ReadonlyMap<string, Buffer>, executable = ''): Buffer {
  const optionsOf = (name: string) => ({
    // pip takes the permissions from the attributes of a Unix system.
    os: 3,
    attrs: (name === executable ? 0o100755 : 0o100644) * 2 ** 16,
    level: name.endsWith('.zip') ? (0 as const) : (6 as const),
  })
  const entries: Zippable = Object.fromEntries([...files].map(([name, bytes]) => [name, [bytes, optionsOf(name)]]))
  return Buffer.from(zipSync(entries))
}

function thirdPartyLicenses(archive: string): string {
  const installed = filesIn(archive, ['**/node_modules/{*,@*/*}/package.json']).values()
  // The bundler's helper functions are part of dist/.
  const packages = [...installed, join(root, 'node_modules/rolldown/package.json')].map(path => ({
    manifest: JSON.parse(readFileSync(path, 'utf8')),
    text: licenseIn(dirname(path)),
  }))
  const sections = packages.map(({ manifest: { name, version, license }, text }) => {
    // Some projects put their licence only into the package that depends on their others.
    const parent = packages.find(
      ({ manifest, text }) =>
        text !== '' &&
        manifest.license === license &&
        name in { ...manifest.dependencies, ...manifest.optionalDependencies },
    )
    const found = text || parent?.text
    if (found === undefined) throw new Error(`The package ${name} has no licence file.`)
    return `${name} ${version}\n\n${found}`
  })
  const ofConsole = readFileSync(join(archive, 'dist/console/licenses.txt'), 'utf8')
  const ofCrates = readFileSync(join(root, 'scripts/crate-licenses.txt'), 'utf8')
  return [...sections, ofConsole, ofCrates].join(`\n\n${'='.repeat(80)}\n`)
}

function licenseIn(folder: string): string {
  const names = readdirSync(folder).filter(name => /^(?:third-party-)?(?:licen[cs]e|copying|notice)/i.test(name))
  return names.map(name => readFileSync(join(folder, name), 'utf8')).join('\n')
}
