/** The schemas that the clients evolve: an order with a customer, which is either part of the schema or a reference. */
import type { SchemaType } from '../../src/io/schemas.ts'
import { bufBuild } from './tools.ts'

export interface Topic {
  /** Also the Avro namespace and the Protobuf package. */
  readonly topic: string
  readonly type: SchemaType
  readonly hasReference: boolean
}

export interface Order extends Topic {
  readonly schema: string
  readonly references: readonly { readonly name: string; readonly subject: string; readonly version: number }[]
  /** The schema of the reference. */
  readonly customer: string
  /** A FileDescriptorSet in base64, in place of generated code. */
  readonly descriptors?: string
  readonly value: object
}

/** Each version adds a field. A `total` of type string is incompatible with the others. */
export async function orderOf(of: Topic, version: number, total: 'double' | 'string' = 'double'): Promise<Order> {
  const { topic, type, hasReference } = of
  const notes = Array.from({ length: version }, (_, n) => `note${n}`)
  const eachNote = (value: unknown) => Object.fromEntries(notes.map(note => [note, value]))
  const name = { AVRO: `${topic}.Customer`, JSON: 'customer.json', PROTOBUF: 'shop/customer.proto' }[type]
  const common = {
    ...of,
    references: hasReference ? [{ name, subject: name, version: 1 }] : [],
    value: {
      total: total === 'double' ? 1.5 : 'much',
      customer: { name: 'Zoë' },
      tags: { gift: 'yes' },
      ...eachNote('n'),
    },
  }
  const inJson = (schema: object, customer: object) => ({
    ...common,
    schema: JSON.stringify(schema),
    customer: JSON.stringify(customer),
  })
  if (type === 'AVRO') {
    const customer = { type: 'record', name, fields: [{ name: 'name', type: 'string' }] }
    const fields = [
      { name: 'total', type: total },
      { name: 'customer', type: hasReference ? name : customer },
      { name: 'tags', type: { type: 'map', values: 'string' } },
      ...notes.map(note => ({ name: note, type: 'string', default: '' })),
    ]
    return inJson({ type: 'record', namespace: topic, name: 'Order', fields }, customer)
  }
  if (type === 'JSON') {
    const customer = { type: 'object', properties: { name: { type: 'string' } } }
    const properties = {
      total: { type: total === 'double' ? 'number' : total },
      customer: hasReference ? { $ref: name } : customer,
      tags: { type: 'object', additionalProperties: { type: 'string' } },
      ...eachNote({ type: 'string' }),
    }
    return inJson({ title: topic, type: 'object', properties, additionalProperties: false }, { $id: name, ...customer })
  }
  const header = `syntax = "proto3";\npackage ${topic};\noption go_package = "example.com/shop";\n`
  const customer = 'message Customer { string name = 1; }'
  const schema = `${header}import "google/protobuf/timestamp.proto";
${hasReference ? `import "${name}";` : ''}
message Order {
  ${total} total = 1; // Before tax.
  Customer customer = 2;
  message Line { enum Unit { PIECE = 0; } Unit unit = 1; }
  map<string, string> tags = 3 [deprecated = true];
  ${notes.map((note, n) => `optional string ${note} = ${n + 4};`).join('\n  ')}
}
${hasReference ? '' : customer}
message Payment { oneof method { string card_number = 1; bool in_cash = 2; } }`
  const descriptors = await bufBuild({ [`${topic}.proto`]: schema, ...(hasReference && { [name]: header + customer }) })
  return { ...common, schema, customer: header + customer, descriptors: descriptors.toString('base64') }
}
