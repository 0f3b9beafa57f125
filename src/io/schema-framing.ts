/** How a record names the schema of its key or value. */
import { guidText, type SchemaKey } from './schemas.ts'

/** A key or value that names a schema. `bytes` is what follows that name: any message indexes, and the data. */
export interface Framed {
  readonly schema: SchemaKey
  readonly bytes: Buffer
}

export type Serialized = Readonly<Record<'key' | 'value', Buffer | null>> & {
  readonly headers: readonly { readonly key: string; readonly value: Buffer | null }[]
}

const schemaHeaders = { key: '__key_schema_id', value: '__value_schema_id' }

const headerOf = (record: Serialized, field: 'key' | 'value') =>
  record.headers.findLast(({ key }) => key === schemaHeaders[field])?.value

/** A serializer writes a zero and the id before the data or into a header, or a one and the GUID into a header. */
export function schemaKeyIn(record: Serialized, field: 'key' | 'value'): SchemaKey | null {
  const data = record[field]
  if (data === null) return null
  const header = headerOf(record, field)
  if (header?.[0] === 1 && header.length >= 17) return guidText(header.toString('hex', 1, 17))
  const start = header ?? data
  const id = start[0] === 0 && start.length >= 5 ? start.readInt32BE(1) : 0
  return id > 0 ? id : null
}

export function framedIn(record: Serialized, field: 'key' | 'value'): Framed | null {
  const schema = schemaKeyIn(record, field)
  if (schema === null) return null
  const data = record[field] as Buffer
  const header = headerOf(record, field)
  const at = typeof schema === 'string' ? 17 : 5
  return { schema, bytes: header ? Buffer.concat([header.subarray(at), data]) : data.subarray(at) }
}
