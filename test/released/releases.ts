/** The recorded releases, and how tests start today's code on what one of them stored. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../support/source.ts'
import type { Contents } from './contents.ts'

export const releases: readonly string[] = readdirSync(import.meta.dirname, { withFileTypes: true })
  .filter(entry => entry.isDirectory())
  .map(entry => entry.name)

/** The only release whose nodes, clients and command line must work with today's. */
export const previousRelease = 'e36d1f0'

/** The one before it, whose nodes today's must refuse. */
export const unsupportedRelease = '715c0d3'

export const folderOf = (release: string) => join(import.meta.dirname, release)

/** Earlier releases have fewer samples. */
export const releasesWith = (sample: string) =>
  releases.filter(release => existsSync(join(folderOf(release), `${sample}.json`)))

/** What a sample held, and when the release left it. */
export const describedSample = <C = Contents>(release: string, sample: string) =>
  JSON.parse(readFileSync(join(folderOf(release), `${sample}.json`), 'utf8')) as { leftAtMs: number; contents: C }

/** Between the end of the release and the start of today's code. */
const awayMs = 60_000

/** The environment of a broker whose clock shows a minute after the data was written, when none of it has expired. */
export const soonAfter = (leftAtMs: number) => ({
  NODE_OPTIONS: `--require=${join(root, 'test', 'support', 'shifted-clock.cjs')}`,
  CLOCK_AHEAD_MS: `${leftAtMs + awayMs - Date.now()}`,
})
