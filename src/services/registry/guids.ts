/**
 * The GUIDs by which record headers name schemas. As in Confluent's registry, a GUID is the MD5 of a schema's text and
 * references. So it needs no place in the metadata, and the schemas of earlier releases have one too.
 */
import type { StoredRegistry } from '../../cluster/schemas/stored-registry.ts'
import type { StoredSchema } from '../../cluster/schemas/types.ts'
import { guidText } from '../../io/schemas.ts'
import { md5Of } from '../../security/digest.ts'

const guids = new WeakMap<StoredSchema, string>()
const indexes = new WeakMap<StoredRegistry, { revision: number; ids: Map<string, number[]> }>()

export function guidOf(schema: StoredSchema): string {
  const guid = schema.guid || guids.get(schema) || computed(schema)
  guids.set(schema, guid)
  return guid
}

/** Oldest first. An import can give one schema several ids. */
export function idsOfGuid(registry: StoredRegistry, guid: string): readonly number[] {
  const { revision, schemas } = registry
  if (indexes.get(registry)?.revision !== revision)
    indexes.set(registry, { revision, ids: Map.groupBy(schemas.keys(), id => guidOf(schemas.get(id)!)) })
  return indexes.get(registry)?.ids.get(guid) ?? []
}

function computed({ type, text, references }: StoredSchema): string {
  const parts = references.flatMap(({ name, subject, version }) => [
    Buffer.from(name + subject),
    Buffer.of(version >> 24, version >> 16, version >> 8, version),
  ])
  if (type === 'JSON' && mayBeAvro(text)) parts.push(Buffer.from(type))
  return guidText(md5Of(Buffer.concat([Buffer.from(text), ...parts])))
}

/** `{"type":"string"}` is a schema of both formats, whose records differ. */
function mayBeAvro(text: string): boolean {
  try {
    return ['null', 'boolean', 'string', 'array'].includes(JSON.parse(text).type)
  } catch {
    return false
  }
}
