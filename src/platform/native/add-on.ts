/**
 * Builds and loads C add-ons for features that Node lacks. Each add-on is one C file in this folder, compiled on the
 * broker's machine at the first start that needs it. The result is kept in the user's cache, under a name that
 * identifies its source and platform. Releases and the container image have the add-ons prebuilt
 * (`scripts/build-add-ons.ts`).
 *
 * The broker serves clients during the build. A child process tests an add-on before this process loads it. If anything
 * is missing or wrong, such as the compiler or a folder that only this user can write to, the broker logs one line and
 * works without the add-on.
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

/** Add-ons compiled for this Node-API version load in every later Node. */
const nodeApiVersion = 8
const compileMsMax = 60_000
const trialMsMax = 20_000

const run = promisify(execFile)
const require = createRequire(import.meta.url)

export interface LoadOptions {
  /** Called with a one-line reason if the add-on is unavailable. */
  readonly tell: (why: string) => void
  /** The folder for compiled add-ons. Defaults to the user's cache folder. */
  readonly cache?: string
  /**
   * The folder where the self-test of a prebuilt add-on may write; by default the system's temporary folder. In the
   * container image, only the data directory is writable.
   */
  readonly scratch?: string
  /** Aborts the build and the self-test. */
  readonly signal?: AbortSignal
}

export interface AddOn {
  /** The name of its source file, without `.c`. */
  readonly name: string
  /**
   * Returns the self-test: a program that a child process runs with the add-on as `addOn`, and its expected output. The
   * program may read the file `source` and write to `folder`.
   */
  readonly trial: (source: string, folder: string) => Promise<{ readonly program: string; readonly prints: Buffer }>
}

/** Returns the add-on's exports, and its path for other threads. Returns null if it is unavailable. */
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

/** The C files have the same path in the published package, which includes none of the other sources. */
function sourcePath(name: string): string {
  return join(packageFolder(), `src/platform/native/${name}.c`)
}

interface Found extends AddOn {
  readonly source: string
}

/** The options for a child process. */
interface Running {
  readonly signal: AbortSignal | undefined
}

/**
 * Compiles an add-on into the package in `folder`. The self-test runs at each broker start instead of here, because the
 * image build machine may forbid the add-on's system calls.
 */
export async function prebuild(name: string, folder: string, arch: string, compiler: string): Promise<void> {
  const path = await prebuiltPath(folder, name, arch)
  await mkdir(dirname(path), { recursive: true })
  await compile(sourcePath(name), path, { signal: undefined }, compiler)
  await chmod(path, 0o755)
}

/** The hash keeps a file that was built from another version of the source from being loaded. */
async function prebuiltPath(folder: string, name: string, arch?: string): Promise<string> {
  const hash = createHash('sha256').update(await readFile(sourcePath(name)))
  return join(folder, 'add-ons', fileName(name, hash, arch))
}

const fileName = (name: string, hash: Hash, arch: string = process.arch) =>
  `${name}-${hash.digest('hex').slice(0, 32)}-${arch}-napi${nodeApiVersion}.node`

/**
 * Returns the path of the prebuilt add-on, or null if the package has none that loads with this system's C library. It
 * is trusted like the package's other code.
 */
async function prebuilt(addOn: Found, scratch: string, running: Running): Promise<string | null> {
  const path = await prebuiltPath(packageFolder(), addOn.name)
  if ((await stat(path).catch(() => null)) === null) return null
  return mustWork(path, addOn, running, scratch).then(
    () => path,
    error => (String(error.stderr).includes('ERR_DLOPEN_FAILED') ? null : Promise.reject(error)),
  )
}

/**
 * Returns the path of a working compiled add-on, and compiles it if necessary. Several processes may do so
 * concurrently; the last result stays.
 */
async function compiled(cache: string, addOn: Found, running: Running): Promise<string> {
  const { source } = addOn
  const makings = createHash('sha256')
    .update(await readFile(source))
    .update(await systemLibrary())
  const folder = await privateFolder(cache)
  const name = fileName(addOn.name, makings)
  const path = join(folder, name)
  if (await works(path, addOn, running)) return path
  // A random name, because processes in two containers may have the same process id.
  const own = await mkdtemp(join(folder, 'new-'))
  try {
    const made = join(own, name)
    await compile(source, made, running)
    // Remove the write permission that the user's umask may give to the group.
    await chmod(made, 0o700)
    await mustWork(made, addOn, running)
    await rename(made, path)
  } finally {
    await rm(own, { recursive: true, force: true })
  }
  return path
}

async function compile(source: string, target: string, running: Running, compiler = 'cc'): Promise<void> {
  const { include_dir: headers } = require('node-api-headers') as { readonly include_dir: string }
  const options = ['-shared', '-fPIC', '-O2', `-DNAPI_VERSION=${nodeApiVersion}`, '-I', headers]
  await run(compiler, [...options, '-o', target, source], { ...running, timeout: compileMsMax })
}

/**
 * Identifies this process's C library. Code that was compiled against one may not load with another, or with an older
 * version.
 */
async function systemLibrary(): Promise<string> {
  const path = /\/\S*\/(?:libc[.-]|ld-musl-)\S*/.exec(await readFile('/proc/self/maps', 'latin1'))?.[0]
  if (path === undefined) return ''
  const { size, mtimeMs } = await stat(path)
  return `${path} ${size} ${mtimeMs}`
}

/** Tests a cached file, which may be incomplete or may have been copied with its folder from another system. */
async function works(path: string, addOn: Found, running: Running): Promise<boolean> {
  const known = await lstat(path).catch(() => null)
  if (known === null || !known.isFile() || !isPrivate(known)) return false
  return mustWork(path, addOn, running).then(
    () => true,
    () => false,
  )
}

/** Runs the self-test in a child process, so that a crash does no harm. */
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

/** Extracts a one-line reason, because compilers and a failing Node print many lines. */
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
