/** A Protobuf schema whose nested messages follow a map field, in the forms that clients send, and how clients number them. */
import assert from 'node:assert/strict'
import { decodeFile, encodeFile, type File } from '../../src/formats/schemas/protobuf/descriptor.ts'
import { protobuf } from '../../src/formats/schemas/protobuf/format.ts'
import type { registryAt } from './registry.ts'

export const userAgents = { java: 'Java/21.0.4', python: 'python-httpx/0.28.1', javascript: 'axios/1.8.2' }

export const protoOf = (schema: string) => ({ schemaType: 'PROTOBUF', schema })
const compiled = (text: string) => protobuf.parse({ type: 'PROTOBUF', text, imports: [] }).file
export const descriptorOf = ({ schema }: { schema: string }) => protoOf(encodeFile(compiled(schema)))

export function payments(name: string) {
  const file = (map: string) =>
    protoOf(`syntax = "proto3"; package ${name};
message Payment {
  ${map}
  message Charged { int64 charged = 1; }
  message Refunded { int64 refunded = 1; optional bool is_partial = 2; }
}`)
  const source = file('map<string, string> labels = 1;')
  const entry = 'message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }'
  return { source, ofJava: file(`repeated LabelsEntry labels = 1; ${entry}`), descriptor: descriptorOf(source) }
}

/** The nested messages of the schema's first message, at the indexes that each client gives them. */
export async function readersOf({ ok }: ReturnType<typeof registryAt>, id: number) {
  const text: string = (await ok(`GET /schemas/ids/${id}`)).schema
  assert.doesNotMatch(text, /map_entry/, 'compilers refuse such text')
  const namesIn = (file: File) => file.messages[0]!.messages.map(({ name }) => name)
  const python = namesIn(decodeFile((await ok(`GET /schemas/ids/${id}?format=serialized`)).schema))
  return {
    java: [...text.matchAll(/\bmessage (\w+)/g)].slice(1).map(([, name]) => name),
    go: namesIn(compiled(text)),
    python,
    javascript: python.filter(name => name !== 'LabelsEntry'),
  }
}
