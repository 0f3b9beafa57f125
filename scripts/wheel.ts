/** Packs a Python wheel: `languages/python/`, with the broker and Node from the folder of a release's archive. */
import { hash } from 'node:crypto'
import { globSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join, sep } from 'node:path'
import { type Zippable, zipSync } from 'fflate'

const root = join(import.meta.dirname, '..')

export interface WheelParts {
  readonly archive: string
  /** The path of Node in `archive`. */
  readonly node: string
  /** The platform, in the words of Python's packaging. */
  readonly tag: string
}

/** The files below a folder, by their paths with slashes. */
export function filesIn(folder: string, patterns: readonly string[]): Map<string, string> {
  const paths = globSync([...patterns], { cwd: folder }).filter(path => statSync(join(folder, path)).isFile())
  return new Map(paths.sort().map(path => [path.replaceAll(sep, '/'), join(folder, path)]))
}

export function writeZip(path: string, files: ReadonlyMap<string, Buffer>, executable = ''): void {
  // pip takes the permissions from the attributes of a Unix system.
  const optionsOf = (name: string) => ({ os: 3, attrs: (name === executable ? 0o100755 : 0o100644) * 2 ** 16 })
  const entries: Zippable = Object.fromEntries([...files].map(([name, bytes]) => [name, [bytes, optionsOf(name)]]))
  writeFileSync(path, zipSync(entries))
}

export function packWheel({ archive, node, tag }: WheelParts, target: string): void {
  const { version, description, license } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const [home, info] = ['tidelog/_broker', `tidelog-${version}.dist-info`]
  const executable = `${home}/${node.endsWith('.exe') ? 'node.exe' : 'node'}`
  const files = new Map<string, Buffer>()
  for (const [name, path] of filesIn(join(root, 'languages/python'), ['tidelog/*.{py,typed}']))
    files.set(name, readFileSync(path))
  for (const [name, path] of filesIn(archive, ['{package.json,LICENSE}', '{add-ons,bin,dist,node_modules,src}/**']))
    if (!/\.(?:d\.ts|map)$/.test(name)) files.set(name === node ? executable : `${home}/${name}`, readFileSync(path))
  const texts = {
    METADATA: [
      'Metadata-Version: 2.4',
      'Name: tidelog',
      `Version: ${version}`,
      `Summary: ${description}`,
      `License-Expression: ${license}`,
      'Requires-Python: >=3.10',
      'Classifier: Framework :: Pytest',
      'Provides-Extra: pytest',
      'Requires-Dist: pytest>=7; extra == "pytest"',
    ],
    WHEEL: ['Wheel-Version: 1.0', 'Generator: tidelog', 'Root-Is-Purelib: false', `Tag: py3-none-${tag}`],
    'entry_points.txt': [
      '[console_scripts]',
      'tidelog = tidelog.__main__:main',
      '[pytest11]',
      'tidelog = tidelog.pytest_plugin',
    ],
  }
  for (const [name, lines] of Object.entries(texts)) files.set(`${info}/${name}`, Buffer.from(`${lines.join('\n')}\n`))
  const rows = [...files].map(
    ([name, bytes]) => `"${name}",sha256=${hash('sha256', bytes, 'base64url')},${bytes.length}\n`,
  )
  files.set(`${info}/RECORD`, Buffer.from(`${rows.join('')}${info}/RECORD,,\n`))
  writeZip(join(target, `tidelog-${version}-py3-none-${tag}.whl`), files, executable)
}
