/**
 * Loads the codecs that Node lacks. Their compiled code comes in optional packages, one per platform, which may be
 * missing after `--omit=optional` or with a lock file from another platform. Only these codecs fail then.
 */
import { createRequire } from 'node:module'
import { TidelogError } from '../../base/errors.ts'

const require = createRequire(import.meta.url)
const packages = { snappy: 'snappy', lz4: 'lz4-napi' } as const

interface Modules {
  readonly snappy: typeof import('snappy')
  readonly lz4: typeof import('lz4-napi')
}

const loaded = new Map<keyof Modules, unknown>()

/** Throws `REFUSED`, with advice for the operator, if the codec is not installed or cannot load. */
export function nativeCodec<Name extends keyof Modules>(codec: Name): Modules[Name] {
  if (!loaded.has(codec)) loaded.set(codec, load(codec))
  const found = loaded.get(codec)
  if (found instanceof TidelogError) throw found
  return found as Modules[Name]
}

/** Each codec's allocator reserves 32 MiB or more when it is loaded, and uses little of that. */
export function loadNativeCodecs(): void {
  for (const codec of Object.keys(packages) as (keyof Modules)[]) loaded.set(codec, load(codec))
}

function load(codec: keyof Modules): unknown {
  try {
    return require(packages[codec])
  } catch (error) {
    const platform = `${process.platform} ${process.arch}`
    const reason = whyUnloadable(error)
    const what =
      reason === null ? `is not installed for ${platform}` : `is installed but cannot load on ${platform} (${reason})`
    const todo = `${reason === null ? 'install' : 'fix that, or reinstall'} the package ${packages[codec]} on this machine with its optional dependencies`
    return new TidelogError('REFUSED', `records: ${codec} ${what}; ${todo}`, error)
  }
}

/**
 * Null if files are only missing. The packages try several files, and chain the failures as causes. snappy keeps only
 * their messages.
 */
function whyUnloadable(error: unknown): string | null {
  for (let one = error as Error | undefined; one != null; one = one.cause as Error | undefined) {
    const [line = ''] = String(one.message).split('\n')
    if (!/^(?:Cannot find (?:module|package|native binding)|Unsupported (?:OS|architecture))/.test(line)) return line
  }
  return null
}
