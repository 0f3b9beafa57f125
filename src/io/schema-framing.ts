/** How a record names the schema of its key or value. */
import { guidText, type SchemaKey } from './schemas.ts'

/** A key or value that names a schema. `bytes` is what follows that name: any message indexes, and the data. */
export interface Framed {
  readonly schema: SchemaKey
  readonly bytes: Buffer
}

type Serialized = Readonly<Record<'key' | 'value', Buffer | null>> & {
  readonly headers: readonly { readonly key: string; readonly value: Buffer | null }[]
}

const schemaHeaders = { key: '__key_schema_id', value: '__value_schema_id' }

/** A serializer writes a zero and the id before the data or into a header, or a one and the GUID into a header. */
export function framedIn(record: Serialized, field: 'key' | 'value'): Framed | null {
  const data = record[field]
  if (data === null) return null
  const header = record.headers.findLast(({ key }) => key === schemaHeaders[field])?.value
  const start = header ?? data
  const after = (at: number) => (header ? Buffer.concat([header.subarray(at), data]) : data.subarray(at))
  if (header?.[0] === 1 && header.length >= 17)
    return { schema: guidText(header.toString('hex', 1, 17)), bytes: after(17) }
  const id = start[0] === 0 && start.length >= 5 ? start.readInt32BE(1) : 0
  return id > 0 ? { schema: id, bytes: after(5) } : null
}
