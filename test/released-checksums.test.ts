/**
 * The metadata of every released sample replays to the state that release 0.9.0, or the sample's own later release,
 * reached. A node whose state differs from its leader's stops, so no change of `apply` may change these checksums.
 * With `REWRITE=1`, the samples of a newly recorded release are added. No recorded value is ever rewritten.
 */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { folderOf, releases } from './released/releases.ts'
import { unpack } from './support/archive.ts'
import { replayedIn } from './support/replayed-metadata.ts'
import { tempDir } from './support/temp-dir.ts'

const { REWRITE } = process.env
const path = join(import.meta.dirname, 'released', 'checksums.json')
const recorded: Record<string, Record<string, string>> = JSON.parse(readFileSync(path, 'utf8'))

for (const release of releases) {
  for (const sample of readdirSync(folderOf(release)).filter(name => name.endsWith('.tar.gz'))) {
    const name = `${release}/${sample}`
    it(`the metadata in ${name} replays to its recorded checksums`, async () => {
      await using dir = await tempDir()
      unpack(join(folderOf(release), sample), dir.path)
      const found: Record<string, string> = {}
      for (const [place, state] of await replayedIn(dir.path))
        found[place] = `${state.applied} commands, level ${state.featureLevel}, checksum ${state.checksum()}`
      assert.notDeepEqual(found, {})
      if (REWRITE === '1' && recorded[name] === undefined) {
        recorded[name] = found
        writeFileSync(path, `${JSON.stringify(recorded, null, 2)}\n`)
      }
      assert.deepEqual(found, recorded[name])
    })
  }
}
