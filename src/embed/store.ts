/** The object store of stateless brokers inside a program: a temporary folder, which goes with them. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { CheckedOptions } from './options.ts'

export interface WithStore<Options> {
  readonly options: Options
  readonly removeStore: () => Promise<void>
}

/** Other options, and those of a cluster's member, stay as they are. */
export async function withStore<Options extends CheckedOptions>(options: Options): Promise<WithStore<Options>> {
  const { settings } = options
  if (settings.isStateless !== true || settings.store !== null) return { options, removeStore: async () => {} }
  const path = await mkdtemp(join(tmpdir(), 'tidelog-store-'))
  return {
    options: { ...options, settings: { ...settings, store: { kind: 'folder', path } } },
    // A broker that was killed may still have a put under way.
    removeStore: () => rm(path, { recursive: true, force: true, maxRetries: 10 }),
  }
}
