/** The console's files, read and compressed once for the whole process. This module is loaded when a browser first asks for one. */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readdir, readFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { packageFolder } from '../../../platform/version.ts'

export interface ConsoleFile {
  readonly type: string
  readonly etag: string
  readonly plain: Buffer
  /** Null if compression saves too little. */
  readonly gzipped: Buffer | null
}

type Contents = (readonly [name: string, content: Buffer])[]

const types: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.txt': 'text/plain; charset=utf-8',
  '.svg': 'image/svg+xml',
  '.woff2': 'font/woff2',
}

let loaded: Promise<ReadonlyMap<string, ConsoleFile>> | null = null

/** Returns the files by name. After a failure, the next call tries again. */
export function consoleFiles(): Promise<ReadonlyMap<string, ConsoleFile>> {
  loaded ??= load().catch(error => {
    loaded = null
    throw error
  })
  return loaded
}

async function load(): Promise<ReadonlyMap<string, ConsoleFile>> {
  const contents = await (import.meta.filename.endsWith('.ts') ? buildFromSources() : readBuilt())
  return new Map(await Promise.all(contents.map(async ([name, plain]) => [name, await fileOf(name, plain)] as const)))
}

async function readBuilt(): Promise<Contents> {
  const folder = join(packageFolder(), 'dist', 'console')
  const names = await readdir(folder)
  return Promise.all(names.map(async name => [name, await readFile(join(folder, name))] as const))
}

/** Runs the bundler in a child process, so that its memory does not stay in the broker. */
async function buildFromSources(): Promise<Contents> {
  const script = join(packageFolder(), 'scripts', 'console.mjs')
  const { stdout } = await promisify(execFile)(process.execPath, [script, '--print'], { maxBuffer: 16 << 20 })
  const files = JSON.parse(stdout) as Record<string, string>
  return Object.entries(files).map(([name, content]) => [name, Buffer.from(content, 'base64')])
}

async function fileOf(name: string, plain: Buffer): Promise<ConsoleFile> {
  const gzipped = await promisify(gzip)(plain)
  return {
    type: types[extname(name)] ?? 'application/octet-stream',
    // A weak ETag, because the plain and the gzipped encoding share it.
    etag: `W/"${createHash('sha256').update(plain).digest('base64url').slice(0, 22)}"`,
    plain,
    gzipped: gzipped.length < plain.length * 0.9 ? gzipped : null,
  }
}
