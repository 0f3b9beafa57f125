import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'

/** What importing this file says to a Node of that version; null for nothing. */
async function refusal(node: string): Promise<string | null> {
  const versions = process.versions
  Object.defineProperty(process, 'versions', { value: { ...versions, node } })
  try {
    await import(`./check-node.ts?${node}`)
    return null
  } catch (error) {
    return (error as Error).message
  } finally {
    Object.defineProperty(process, 'versions', { value: versions })
  }
}

describe('a Node.js version that is too old', () => {
  it('is refused with a message that names the minimum version from package.json', async () => {
    const manifest = readFileSync(new URL('../../package.json', import.meta.url), 'utf8')
    const [, major, minor] = /"engines": \{\s*"node": ">=(\d+)\.(\d+)\.0"/.exec(manifest) ?? []
    assert.equal(await refusal(`${major}.${minor}.0`), null)
    assert.equal(await refusal(`${Number(major) + 2}.0.0`), null)
    for (const node of [`${major}.${Number(minor) - 1}.9`, '20.19.0']) {
      assert.equal(await refusal(node), `tidelog needs Node ${major}.${minor} or newer, this is ${node}.`)
    }
  })

  it('is detected by the first import of the package', () => {
    const index = readFileSync(new URL('../index.ts', import.meta.url), 'utf8')
    assert.equal(/^(?:import|export) .*$/m.exec(index)?.[0], "import './embed/check-node.ts'")
  })
})
