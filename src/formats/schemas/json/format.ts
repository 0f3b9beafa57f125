/** JSON Schemas, from draft 4 to draft 2020-12. */
import { isUtf8 } from 'node:buffer'
import type { Format } from '../format.ts'
import { compactJson, readJson, sortedJson } from '../json-text.ts'
import { jsonConflicts } from './conflicts.ts'
import { Documents } from './documents.ts'
import { type Rule, rulesOf } from './rules.ts'

export interface JsonSchema {
  readonly text: string
  readonly canonical: string
  readonly root: Rule
}

export const jsonSchema: Format<JsonSchema> = {
  parse(source) {
    const documents = new Documents()
    for (const { name, text } of source.imports) documents.add(name, readJson(text).value)
    const { value, text } = readJson(source.text)
    documents.add('', value)
    const canonical = sortedJson(value)
    return {
      text,
      canonical,
      root: rulesOf(value, documents, canonical + source.imports.map(each => each.text).join()),
    }
  },
  canonical: schema => schema.canonical,
  conflicts: (reader, writer) => jsonConflicts(reader.root, writer.root),
  text: schema => schema.text,
  decode(_schema, bytes) {
    if (!isUtf8(bytes)) throw new Error('the record is not UTF-8')
    const text = bytes.toString().replace(/^\ufeff/, '')
    try {
      JSON.parse(text)
    } catch (error) {
      throw new Error(`the record is not JSON: ${(error as Error).message}`)
    }
    return compactJson(text)
  },
}
