/**
 * What Node has no way to, in C: one file beside this one for each add-on, compiled at the first start that wants it, on the machine that runs it.
 * What comes of that is kept in the user's cache, under a name that says what it was made of and for. The container image has no compiler, and brings them
 * prebuilt (`scripts/build-add-ons.ts`).
 *
 * Nobody waits for that: clients are served meanwhile. A child process tries it before this one loads it. Where anything is missing or wrong, a
 * compiler or a folder that only this user can write to, one line says so and the work is done without it.
 */

import { type ExecException, execFile } from 'node:child_process'
import { createHash, type Hash } from 'node:crypto'
import { chmod, lstat, mkdir, mkdtemp, readFile, rename, rm, stat } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { cacheFolder, isPrivate, privateFolder } from '../cache-folder.ts'
import { packageFolder } from '../version.ts'
import { openAddOn } from './open-add-on.ts'

/** What is compiled for it loads in every later Node. */
const nodeApiVersion = 8
const compileMsMax = 60_000
const trialMsMax = 20_000

const run = promisify(execFile)
const require = createRequire(import.meta.url)

export interface LoadOptions {
  /** Why it cannot be had, in a line. */
  readonly tell: (why: string) => void
  /** A folder for what is compiled; that of the user where it is left out. */
  readonly cache?: string
  /** Where the self-test of a prebuilt add-on may write; the system's temporary folder by default. The image can write only to its data directory. */
  readonly scratch?: string
  /** Nobody wants it any more. */
  readonly signal?: AbortSignal
}

export interface AddOn {
  /** Of its source, without `.c`. */
  readonly name: string
  /** What a child process does with it, as `addOn`, and what that is to print. `source`: a file that it may read; `folder`: one that it may write to. */
  readonly trial: (source: string, folder: string) => Promise<{ readonly program: string; readonly prints: Buffer }>
}

/** Its path, for other threads, and what it exports. Null where it cannot be had. */
export async function loadAddOn<Exports>(
  addOn: AddOn,
  { tell, cache, scratch = tmpdir(), signal }: LoadOptions,
): Promise<{ readonly path: string; readonly exports: Exports } | null> {
  try {
    if (process.platform !== 'linux') throw new Error('it is for Linux only')
    const found = { ...addOn, source: sourcePath(addOn.name) }
    const path =
      (await prebuilt(found, scratch, { signal })) ?? (await compiled(cache ?? cacheFolder(), found, { signal }))
    signal?.throwIfAborted()
    return { path, exports: openAddOn<Exports>(path) }
  } catch (error) {
    if (signal?.aborted !== true) tell(reasonOf(error))
    return null
  }
}

/** It lies at the same place in a package, which has none of the other sources. */
function sourcePath(name: string): string {
  return join(packageFolder(), `src/platform/native/${name}.c`)
}

interface Found extends AddOn {
  readonly source: string
}

/** What a child process is started with. */
interface Running {
  readonly signal: AbortSignal | undefined
}

/** Compiles an add-on into the package in `folder`. It is tested at each start, because the machine that builds an image may forbid what it needs. */
export async function prebuild(name: string, folder: string): Promise<void> {
  const path = await prebuiltPath(folder, name)
  await mkdir(dirname(path), { recursive: true })
  await compile(sourcePath(name), path, { signal: undefined })
  await chmod(path, 0o755)
}

/** The hash keeps a file that was built from another version of the source from being loaded. */
async function prebuiltPath(folder: string, name: string): Promise<string> {
  const hash = createHash('sha256').update(await readFile(sourcePath(name)))
  return join(folder, 'add-ons', fileName(name, hash))
}

const fileName = (name: string, hash: Hash) =>
  `${name}-${hash.digest('hex').slice(0, 32)}-${process.arch}-napi${nodeApiVersion}.node`

/** Null where the package has none. It is trusted like the package's other code. */
async function prebuilt(addOn: Found, scratch: string, running: Running): Promise<string | null> {
  const path = await prebuiltPath(packageFolder(), addOn.name)
  if ((await stat(path).catch(() => null)) === null) return null
  await mustWork(path, addOn, running, scratch)
  return path
}

/** Where the compiled file is that works, made if it is not there. Several processes may do so at a time: the last one's stays. */
async function compiled(cache: string, addOn: Found, running: Running): Promise<string> {
  const { source } = addOn
  const makings = createHash('sha256')
    .update(await readFile(source))
    .update(await systemLibrary())
  const folder = await privateFolder(cache)
  const name = fileName(addOn.name, makings)
  const path = join(folder, name)
  if (await works(path, addOn, running)) return path
  // Processes of two containers may have the same number.
  const own = await mkdtemp(join(folder, 'new-'))
  try {
    const made = join(own, name)
    await compile(source, made, running)
    // Whatever the user lets his group do with new files.
    await chmod(made, 0o700)
    await mustWork(made, addOn, running)
    await rename(made, path)
  } finally {
    await rm(own, { recursive: true, force: true })
  }
  return path
}

async function compile(source: string, target: string, running: Running): Promise<void> {
  const { include_dir: headers } = require('node-api-headers') as { readonly include_dir: string }
  const options = ['-shared', '-fPIC', '-O2', `-DNAPI_VERSION=${nodeApiVersion}`, '-I', headers]
  await run('cc', [...options, '-o', target, source], { ...running, timeout: compileMsMax })
}

/** Which C library this process has: what is compiled with one may not load with another, or with an older one. */
async function systemLibrary(): Promise<string> {
  const path = /\/\S*\/(?:libc[.-]|ld-musl-)\S*/.exec(await readFile('/proc/self/maps', 'latin1'))?.[0]
  if (path === undefined) return ''
  const { size, mtimeMs } = await stat(path)
  return `${path} ${size} ${mtimeMs}`
}

/** What is there may have come with its folder from another system, or be half of it. */
async function works(path: string, addOn: Found, running: Running): Promise<boolean> {
  const known = await lstat(path).catch(() => null)
  if (known === null || !known.isFile() || !isPrivate(known)) return false
  return mustWork(path, addOn, running).then(
    () => true,
    () => false,
  )
}

/** In a process of its own, which may end as it likes. */
async function mustWork(
  path: string,
  { trial, source }: Found,
  running: Running,
  scratch = dirname(path),
): Promise<void> {
  const { program, prints } = await trial(source, scratch)
  const whole = `
    const loaded = { exports: {} }
    process.dlopen(loaded, ${JSON.stringify(path)})
    const addOn = loaded.exports
    ${program}`
  const { stdout } = await run(process.execPath, ['-e', whole], {
    ...running,
    timeout: trialMsMax,
    encoding: 'buffer',
  })
  if (!stdout.equals(prints)) throw new Error(`${path} failed its self-test`)
}

/** Compilers, and Node when it ends, say more than a line. */
function reasonOf(error: unknown): string {
  const { message, code, path, cmd, signal, stderr = '' } = error as NodeJS.ErrnoException & ExecException
  if (code === 'ENOENT' && path === 'cc') return 'there is no C compiler (cc)'
  const told = String(stderr)
    .split('\n')
    .find(line => /error: /i.test(line))
  if (told !== undefined) return told.trim().replace(/^Error: /, '')
  if (cmd !== undefined && signal) return `${basename(cmd.split(' ', 1)[0] as string)} ended with ${signal}`
  return message.split('\n', 2).join(' ').trim()
}
