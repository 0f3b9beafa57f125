/** package-lock.json installs as it is: with every npm from 10 on, on every platform, and is left unchanged. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { lockFile, settled } from '../scripts/lock.ts'

interface Entry {
  readonly version: string
  readonly dependencies?: Readonly<Record<string, string>>
  readonly optionalDependencies?: Readonly<Record<string, string>>
}

const text = readFileSync(lockFile, 'utf8')
const { packages } = JSON.parse(text) as { readonly packages: Readonly<Record<string, Entry>> }

/** Whether somebody at a path finds a package: beside it or further up. */
function isFound(path: string, name: string): boolean {
  const at = path === '' ? '' : `${path}/`
  if (`${at}node_modules/${name}` in packages) return true
  return path !== '' && isFound(path.slice(0, Math.max(0, path.lastIndexOf('/'))), name)
}

describe('package-lock.json', () => {
  it('has the dependencies of every package, also those for other platforms', () => {
    const missing = Object.entries(packages).flatMap(([path, { dependencies, optionalDependencies }]) =>
      Object.keys({ ...dependencies, ...optionalDependencies })
        .filter(name => !isFound(path, name))
        .map(name => `${path} asks for ${name}`),
    )
    assert.deepEqual(missing, [])
  })

  it('has the versions of the native packages for which the licences of their Rust crates were collected', () => {
    const [title = ''] = readFileSync(new URL('../scripts/crate-licenses.txt', import.meta.url), 'utf8').split('\n')
    const native = Object.keys(packages['']?.dependencies ?? {}).flatMap(name => {
      const { version, optionalDependencies = {} } = packages[`node_modules/${name}`] as Entry
      return Object.keys(optionalDependencies).some(one => one.endsWith('-linux-x64-gnu')) ? `${name} ${version}` : []
    })
    assert.equal(title, `The Rust crates in ${native.join(', ')}`, 'see scripts/crate-licenses.ts')
  })

  it('is in the form that every npm version leaves unchanged, and names no registry', () => {
    assert.equal(text, settled(text), 'run: node scripts/lock.ts')
    assert.doesNotMatch(text, /"resolved": "http/)
  })
})
