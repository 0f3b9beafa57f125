/** Packs a Python wheel: `languages/python/`, with the broker and Node from the folder of a release's archive. */
import { hash } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type BrokerFiles, filesIn, zipOf } from './broker-files.ts'

const root = join(import.meta.dirname, '..')

/** `tag` is the platform, in the words of Python's packaging. */
export function packWheel(broker: BrokerFiles, tag: string, target: string): void {
  const { version, description, license } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const home = 'tidelog/_broker'
  const info = `tidelog-${version}.dist-info`
  const sources = join(root, 'languages/python')
  const files = new Map<string, Buffer>()
  for (const [name, path] of filesIn(sources, ['tidelog/*.{py,typed}'])) files.set(name, readFileSync(path))
  for (const [name, bytes] of broker.files) files.set(`${home}/${name}`, bytes)
  for (const [name, bytes] of broker.licenses) files.set(`${info}/licenses/${name}`, bytes)
  const texts = {
    METADATA: [
      'Metadata-Version: 2.4',
      'Name: tidelog',
      `Version: ${version}`,
      `Summary: ${description}`,
      `License-Expression: ${license}`,
      ...[...broker.licenses.keys()].map(name => `License-File: ${name}`),
      'Requires-Python: >=3.10',
      'Classifier: Framework :: Pytest',
      'Provides-Extra: pytest',
      'Requires-Dist: pytest>=7; extra == "pytest"',
      'Description-Content-Type: text/markdown',
      '',
      readFileSync(join(sources, 'README.md'), 'utf8').trimEnd(),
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
  writeFileSync(join(target, `tidelog-${version}-py3-none-${tag}.whl`), zipOf(files, `${home}/${broker.executable}`))
}
