/** Logs inside a program: writers that append a record each, and the next when that is synced. tidelog's, and that of the crate walrus-rust. */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { type Log, openLog } from '../../src/index.ts'
import { root } from '../../test/support/source.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { findTool } from '../../test/support/tools.ts'
import { columns, type Figures } from '../table/figures.ts'

export const embeddedRow = (writers: number) => `embedded log, writers: ${writers}, records/s`

const writerCounts = [1, 10, 100]
const valueBytes = 100
const buildMsMax = 600_000

/** The program on walrus-rust, which cargo builds once; null, after a word about it, where it cannot. */
export function buildWalrus(): string | null {
  const target = join(root, 'conformance', '.cache', 'walrus')
  const manifest = join(import.meta.dirname, '..', 'walrus', 'Cargo.toml')
  if (findTool('cargo') === null) {
    console.log('no walrus-rust: cargo not installed')
    return null
  }
  try {
    const args = ['build', '--release', '--locked', '--manifest-path', manifest, '--target-dir', target]
    execFileSync('cargo', args, { stdio: 'pipe', timeout: buildMsMax })
    return join(target, 'release', 'append')
  } catch (error) {
    console.log(`no walrus-rust: ${String((error as { stderr?: Buffer }).stderr ?? error).trim()}`)
    return null
  }
}

export async function measureEmbedded(walrus: string | null, seconds: number, figures: Figures): Promise<void> {
  for (const writers of writerCounts) {
    figures.note(embeddedRow(writers), columns.tidelog, (await appendToNewLog(writers, seconds)) / seconds)
    if (walrus === null) continue
    figures.note(embeddedRow(writers), columns.walrus, (await appendToWalrus(walrus, writers, seconds)) / seconds)
  }
}

/** Returns the number of records. */
export async function appendToWalrus(program: string, writers: number, seconds: number): Promise<number> {
  await using dir = await tempDir()
  const env = { WALRUS_DATA_DIR: join(dir.path, 'walrus'), WALRUS_QUIET: '1' }
  return Number(execFileSync(program, [writers, seconds, valueBytes].map(String), { encoding: 'utf8', env }))
}

async function appendToNewLog(writers: number, seconds: number): Promise<number> {
  await using dir = await tempDir()
  await using log = await openLog(dir.path)
  return await appendFor(log, writers, seconds)
}

/** Returns the number of records. */
export async function appendFor(log: Log, writers: number, seconds: number): Promise<number> {
  const { end } = log.stats()
  const value = 'x'.repeat(valueBytes)
  const untilMs = performance.now() + seconds * 1000
  let appended = 0
  const write = async () => {
    for (; performance.now() < untilMs; appended++) await log.append(value)
  }
  await Promise.all(Array.from({ length: writers }, write))
  if (log.stats().end !== end + appended) throw new Error('the log did not grow by the acknowledged records')
  return appended
}
