/** The schemas that one scan of records has met. A user gets only those that the registry would show to that user. */

import type { Done } from '../../../engine/api/refusals.ts'
import type { KnownSchema, SchemaKey, SchemasById } from '../../../io/schemas.ts'
import type { Gateway } from '../gateway.ts'

/** Every step of the scan copies the schemas to another process. */
const charsMax = 8 << 20

export class ScanSchemas {
  readonly #gateway: Gateway
  readonly #known = new Map<SchemaKey, KnownSchema | string>()
  #chars = 0
  /** Whether this node has caught up with the metadata during the scan. Null until it had to. */
  #isCurrent: boolean | null = null

  constructor(gateway: Gateway) {
    this.#gateway = gateway
  }

  get known(): SchemasById {
    return this.#known
  }

  /** Looks up ids that the scan did not know. `isChanged` means that it must scan those records again. */
  add(ids: readonly SchemaKey[]): Promise<Done<{ readonly isChanged: boolean }>> {
    return this.#gateway.withContext('schemas', async context => {
      const { RegistryView } = await import('../../registry/view.ts')
      const view = new RegistryView(context)
      await view.prepare(ids)
      if (!ids.every(id => view.isReadable(id))) this.#isCurrent ??= await context.deps.storage.catchUp()
      const found = ids.filter(id => view.isReadable(id))
      for (const id of found) {
        const source = view.known(id)
        this.#chars += source.imports.reduce((sum, { text }) => sum + text.length, source.text.length)
        this.#known.set(
          id,
          this.#chars > charsMax ? `these records need more than ${charsMax >> 20} MiB of schemas` : source,
        )
      }
      return { error: 'NONE' as const, isChanged: found.length > 0 }
    })
  }

  /** Has the rest of the scan show these records as bytes. Returns false if it decoded none. */
  giveUp(why: string): boolean {
    const hasDecoded = [...this.#known.values()].some(source => typeof source !== 'string')
    for (const id of this.#known.keys()) this.#known.set(id, why)
    return hasDecoded
  }
}
