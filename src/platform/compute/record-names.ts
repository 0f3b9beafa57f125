/** The names that serializers put into a subject with RecordNameStrategy or TopicRecordNameStrategy. */

import { readJson } from '../../formats/schemas/json-text.ts'
import { messageNames } from '../../formats/schemas/protobuf/format.ts'
import type { SchemaType } from '../../io/schemas.ts'

/** `imported` is the text of the schema's only reference. Throws if the schema does not parse. */
export function recordNamesOf(type: SchemaType, text: string, imported: string | null): string[] {
  if (type === 'PROTOBUF') {
    const own = messageNames(text)
    // A file without messages stands for the one that it imports.
    return own.length === 0 && imported !== null ? messageNames(imported) : own
  }
  const { value } = readJson(text)
  return type === 'AVRO' ? [value].flat().map(avroName) : [String((value as { title?: unknown }).title ?? '')]
}

function avroName(schema: unknown): string {
  if (typeof schema === 'string') return schema
  const { type, name = type, namespace } = schema as { type: string; name?: string; namespace?: string }
  return namespace && !name.includes('.') ? `${namespace}.${name}` : name
}
