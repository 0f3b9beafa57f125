/**
 * A shard sends its startup error to the parent process instead of printing it, because most errors are the same in
 * every shard.
 */
import { shardPlaceIn } from '../../server/settings/shards.ts'

/** Returns false if this process is not a shard, or if its parent process is gone. */
export function reportToParent(refusal: string): Promise<boolean> {
  if (shardPlaceIn(process.env) === null || !process.connected) return Promise.resolve(false)
  return new Promise(resolve => process.send?.({ refusal }, undefined, undefined, error => resolve(error === null)))
}

export function refusalIn(message: unknown): string | null {
  const { refusal } = message as { readonly refusal?: unknown }
  return typeof refusal === 'string' ? refusal : null
}
