/** The object store of embedded stateless brokers: a temporary folder that is deleted when they close. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { CheckedOptions } from './options.ts'

export interface WithStore<Options> {
  readonly options: Options
  readonly removeStore: () => Promise<void>
}

/**
 * Creates the temporary store. Options that are not stateless or already have a store, like those of a cluster's node,
 * are returned unchanged.
 */
export async function withStore<Options extends CheckedOptions>(options: Options): Promise<WithStore<Options>> {
  const { settings } = options
  if (settings.isStateless !== true || settings.store !== null) return { options, removeStore: async () => {} }
  const path = await mkdtemp(join(tmpdir(), 'tidelog-store-'))
  return {
    options: { ...options, settings: { ...settings, store: { kind: 'folder', path } } },
    // Retry, because a killed broker may still have an upload in flight.
    removeStore: () => rm(path, { recursive: true, force: true, maxRetries: 10 }),
  }
}
