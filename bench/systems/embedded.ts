/** Logs inside a program: writers that append a record each, and the next when that is synced. tidelog's, and that of the crate walrus-rust. */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { openLog } from '../../src/index.ts'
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
    await using dir = await tempDir()
    const ours = await append(join(dir.path, 'ours'), writers, seconds)
    figures.note(embeddedRow(writers), columns.tidelog, ours / seconds)
    if (walrus === null) continue
    const env = { WALRUS_DATA_DIR: join(dir.path, 'walrus'), WALRUS_QUIET: '1' }
    const theirs = execFileSync(walrus, [writers, seconds, valueBytes].map(String), { encoding: 'utf8', env })
    figures.note(embeddedRow(writers), columns.walrus, Number(theirs) / seconds)
  }
}

async function append(folder: string, writers: number, seconds: number): Promise<number> {
  await using log = await openLog(folder)
  const value = 'x'.repeat(valueBytes)
  const untilMs = performance.now() + seconds * 1000
  let appended = 0
  const write = async () => {
    for (; performance.now() < untilMs; appended++) await log.append(value)
  }
  await Promise.all(Array.from({ length: writers }, write))
  return appended
}
