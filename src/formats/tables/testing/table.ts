/** A table in memory that `tableFormat` fills and hyparquet reads. */
import { zstdDecompressSync } from 'node:zlib'
import avsc from 'avsc'
import { parquetReadObjects } from 'hyparquet'
import protobufjs from 'protobufjs'
import type { KnownSchema, SchemaType } from '../../../io/schemas.ts'
import type { Column, Columns, ColumnType, DataFile, EncoderOptions, TableRecord } from '../../../io/table-format.ts'
import { tableFormat } from '../format.ts'

export type Row = Record<string, unknown> & { _kafka: Record<string, unknown> }

export class TestTable {
  readonly schemas = new Map<number, KnownSchema>()
  readonly files: DataFile[] = []
  /** Has no `_timestamp` and `_type`, like a table of release 0.7.0, so that rows show only a schema's fields. */
  columns: Columns | null = onlyKafka()
  errorRows = 0
  options: EncoderOptions = {}
  /** The schema of values that name none. */
  plain: KnownSchema | string | undefined
  #offset = 0

  /** Returns a function that frames a record with the schema's id. */
  register(type: SchemaType, schema: unknown): (...parts: (string | Uint8Array | number[])[]) => Buffer {
    const id = this.schemas.size + 1
    this.schemas.set(id, { id, type, text: typeof schema === 'string' ? schema : JSON.stringify(schema), imports: [] })
    return (...parts) => Buffer.concat([[0, 0, 0, id >> 8, id], ...parts].map(part => Buffer.from(part as string)))
  }

  /** Returns a serializer for records with these fields. */
  avro(
    fields: Record<string, unknown>,
    aliases: Record<string, string[]> = {},
    name = 'Row',
  ): (value: object) => Buffer {
    const schema = recordOf(name, fields, aliases)
    const framed = this.register('AVRO', schema)
    const type = avsc.Type.forSchema(schema as avsc.Schema)
    return value => framed(type.toBuffer(value))
  }

  /** Returns a serializer for the message at `index` of a file. */
  proto(body: string, index = 0): (value: object, ...more: number[]) => Buffer {
    const text = `syntax = "proto3"; ${body}`
    const framed = this.register('PROTOBUF', text)
    const { root } = protobufjs.parse(text, { keepCase: true })
    for (const name of ['timestamp', 'wrappers', 'struct'])
      root.addJSON(protobufjs.common.get(`google/protobuf/${name}.proto`)!.nested!)
    const type = root.lookupType([...body.matchAll(/message (\w+)/g)][index]![1]!)
    return (value, ...more) =>
      framed(index === 0 ? [0] : [2, 2 * index], type.encode(type.fromObject(value)).finish(), more)
  }

  /** Writes one file. */
  async commit(...records: (Buffer | Partial<TableRecord>)[]): Promise<DataFile> {
    const encoder = tableFormat.encoder(this.columns && JSON.parse(JSON.stringify(this.columns)), this.options)
    const base = { partition: 0, generation: 0, timestampMs: 1000, key: null, value: null, headers: [] }
    const parts = records.map(record => (Buffer.isBuffer(record) ? { value: record } : record))
    encoder.add(
      parts.map(part => ({ ...base, offset: this.#offset++, ...part })),
      this.schemas,
      this.plain,
    )
    const { columns, files, errorRows } = await encoder.finish()
    this.columns = columns
    this.errorRows += errorRows
    this.files.push(...files)
    return files[0]!
  }

  /** All files, merged. */
  async rows(): Promise<Row[]> {
    const files = this.files.map(file => file.bytes)
    return rowsIn(await tableFormat.merge(this.columns!, files))
  }

  /** The rows without `_kafka`, or their errors. */
  async values(): Promise<unknown[]> {
    return (await this.rows()).map(({ _kafka, ...values }) => _kafka['error'] ?? values)
  }

  /** The values of each row that are not null, without tidelog's own columns. */
  async present(): Promise<Record<string, unknown>[]> {
    const isPresent = ([name, value]: [string, unknown]) => value !== null && !name.startsWith('_')
    return (await this.rows()).map(row => Object.fromEntries(Object.entries(row).filter(isPresent)))
  }

  /** The columns after `_kafka`. */
  get described(): string {
    return described(this.columns!.fields.slice(1))
  }
}

/** A table that this release begins. */
export const newestTable = (timeZone?: string): TestTable =>
  Object.assign(new TestTable(), { columns: null, options: { timeZone } })

function onlyKafka(): Columns {
  const { fields, sources } = tableFormat.encoder(null).finish().columns
  const lastId = fields[1]!.id - 1
  const own = Object.entries(JSON.parse(sources)).filter(([id]) => Number(id) <= lastId)
  return { fields: fields.slice(0, 1), lastId, sources: JSON.stringify(Object.fromEntries(own)) }
}

export const recordOf = (name: string, fields: Record<string, unknown>, aliases: Record<string, string[]> = {}) => ({
  type: 'record',
  name,
  fields: Object.entries(fields).map(([name, type]) => ({ name, type, aliases: aliases[name] ?? [] })),
})

const described = (fields: readonly Column[]): string =>
  fields.map(({ name, type }) => `${name} ${typeText(type)}`).join(', ')

function typeText(type: ColumnType): string {
  if (typeof type === 'string') return type
  if (type.type === 'struct') return `{${described(type.fields)}}`
  return type.type === 'list' ? `[${typeText(type.element)}]` : `<${typeText(type.key)}: ${typeText(type.value)}>`
}

/** Times stay numbers, and bytes become arrays. */
export async function rowsIn({ bytes }: Pick<DataFile, 'bytes'>): Promise<Row[]> {
  const rows = await parquetReadObjects({
    file: new Uint8Array(bytes).buffer,
    utf8: false,
    compressors: { ZSTD: input => new Uint8Array(zstdDecompressSync(input)) },
    parsers: { timestampFromMicroseconds: micros => micros, dateFromDays: days => days },
  })
  return plain(rows) as Row[]
}

function plain(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value ?? null
  if (Array.isArray(value) || value instanceof Uint8Array) return Array.from(value as unknown[], plain)
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, plain(member)]))
}
