/**
 * The GUIDs by which record headers name schemas. As in Confluent's registry, a GUID is the MD5 of a schema's text and
 * references. So it needs no place in the metadata, and the schemas of earlier releases have one too.
 */
import { index } from '../../base/list-index.ts'
import { guidText } from '../../io/schemas.ts'
import type { Turns } from '../../io/turns.ts'
import { md5Of } from '../../security/digest.ts'
import type { StoredRegistry } from './stored-registry.ts'
import type { StoredSchema } from './types.ts'

const guids = new WeakMap<StoredSchema, string>()
const indexes = new WeakMap<StoredRegistry, GuidIndex>()

export function guidOf(schema: StoredSchema): string {
  const guid = schema.guid || guids.get(schema) || computed(schema)
  guids.set(schema, guid)
  return guid
}

export function guidIndexOf(registry: StoredRegistry): GuidIndex {
  const known = indexes.get(registry) ?? new GuidIndex(registry)
  indexes.set(registry, known)
  return known
}

/** Hashes the schemas only when a client first names one by its GUID. */
class GuidIndex {
  readonly #ids = new Map<string, number[]>()
  readonly #unhashed: Map<number, StoredSchema>

  constructor(registry: StoredRegistry) {
    this.#unhashed = new Map(registry.schemas)
    registry.onSchema = (id, schema, sign) => {
      if (sign > 0) this.#unhashed.set(id, schema)
      else if (!this.#unhashed.delete(id)) index(this.#ids, guidOf(schema), id, -1)
    }
  }

  /** Hashes the pending schemas ahead of `idsOf`, yielding to the event loop in between. */
  async prepare(turns: Turns): Promise<void> {
    for (const [id, schema] of this.#unhashed) {
      this.#add(id, schema)
      if (turns.isOver(itemsOfText(schema.text))) await turns.next()
    }
  }

  /** The ids of the schema with this GUID, oldest first. An import can give one schema several ids. */
  idsOf(guid: string): readonly number[] {
    for (const [id, schema] of this.#unhashed) this.#add(id, schema)
    return this.#ids.get(guid) ?? []
  }

  #add(id: number, schema: StoredSchema): void {
    this.#unhashed.delete(id)
    index(this.#ids, guidOf(schema), id, 1)
  }
}

/** The cost of hashing or sending a schema, in the items of `Turns`. */
export const itemsOfText = (text: string) => 1 + (text.length >> 10)

function computed({ type, text, references }: StoredSchema): string {
  const parts = references.flatMap(({ name, subject, version }) => [
    Buffer.from(name + subject),
    Buffer.of(version >> 24, version >> 16, version >> 8, version),
  ])
  if (type === 'JSON' && mayBeAvro(text)) parts.push(Buffer.from(type))
  return guidText(md5Of(Buffer.concat([Buffer.from(text), ...parts])))
}

/**
 * Whether a JSON schema may also be valid Avro, like `{"type":"string"}`. The two need different GUIDs, because their
 * records differ.
 */
function mayBeAvro(text: string): boolean {
  try {
    return ['null', 'boolean', 'string', 'array'].includes(JSON.parse(text).type)
  } catch {
    return false
  }
}
