/** Refuses an import that would fill the registry before its last versions, which are those that producers use. */
import { exitCodes } from '../../base/errors.ts'
import { bytesOf } from '../../cluster/schemas/stored-registry.ts'
import { bytesPerVersion } from '../../cluster/schemas/types.ts'
import { compactJson } from '../../formats/schemas/json-text.ts'
import type { Address } from '../../platform/sockets/address.ts'
import type { Capacity } from '../../services/registry/operations.ts'
import { schemaIn } from '../../services/registry/request.ts'
import { askRegistry } from '../client/registry.ts'
import { CliError } from '../terminal/failure.ts'
import type { SourceVersion } from './source-contents.ts'

const versionsPerRequest = 1000
const mib = 1 << 20

export async function requireCapacity(addresses: readonly Address[], all: readonly SourceVersion[]): Promise<void> {
  const sizes = new Map<number, number>()
  let added = 0
  let capacity: Capacity | null = null
  for (let at = 0; at < all.length; at += versionsPerRequest) {
    const some = all.slice(at, at + versionsPerRequest)
    const versions = some.map(({ subject, id }) => ({ subject, id }))
    capacity = await askRegistry<Capacity>(addresses, 'capacity', { versions })
    for (const [index, has] of capacity.has.entries()) {
      if (!has.version) added++
      if (!has.schema) sizes.set(some[index]!.id, sizeOf(some[index]!))
    }
  }
  if (capacity === null || added === 0) return
  const bytes = [...sizes.values()].reduce((sum, size) => sum + size, capacity.bytes)
  const versions = capacity.versions + added
  if (bytes <= capacity.bytesMax && versions <= capacity.versionsMax) return
  // With a third to spare, the registry takes new versions, and health has no note.
  const advised = Math.ceil((Math.max(bytes, versions * bytesPerVersion) * 4) / 3 / mib) * mib
  throw new CliError(
    exitCodes.runtime,
    `nothing was imported: the registry would have ${bytes} bytes in ${versions} versions, and holds ${capacity.bytesMax} bytes in ${capacity.versionsMax}. Set tidelog.schemas.bytes to at least ${advised} on all nodes; see 'Limits' in docs/schemas.md for the memory that this needs`,
  )
}

/** A schema that will be refused takes nothing. */
function sizeOf(version: SourceVersion): number {
  try {
    const { type, text, references } = schemaIn({ ...version, metadata: null })
    return bytesOf({ text: type === 'PROTOBUF' ? text : compactJson(text), references })
  } catch {
    return 0
  }
}
