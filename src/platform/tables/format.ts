/** Makes a row of each record: `_kafka`, a column for each field of the value's schema, and `_key` if the key has a schema. */
import { isUtf8 } from 'node:buffer'
import { type Framed, framedIn } from '../../io/schema-framing.ts'
import type { SchemasById } from '../../io/schemas.ts'
import type { Columns, EncodedRows, RowEncoder, TableFormat, TableRecord } from '../../io/table-format.ts'
import { type Matched, match, noColumns, ownNumber } from './columns.ts'
import { attempt, type Decoded, decode } from './decoders/by-schema.ts'
import { listOf, type Shape, type Struct, scalar, structOf, type Value } from './decoders/shapes.ts'
import { ParquetFile } from './parquet/file.ts'
import { fieldWriters, type Write, writeNull } from './rows.ts'

export const tableFormat: TableFormat = {
  encoder: columns => new Encoder(columns ?? noColumns),
  merge({ fields }, files) {
    const merged = new ParquetFile(fields)
    for (const file of files) merged.addFile(file)
    return merged.finish()
  },
}

const named = (types: Record<string, string | Shape>) =>
  structOf(
    Object.entries(types).map(([name, type]) => ({ name, shape: typeof type === 'string' ? scalar(type) : type })),
  )

const column = (name: string, shape: Shape, isOwn = true): Struct => ({
  kind: 'struct',
  fields: [{ name, ...(isOwn && { number: ownNumber(name) }), at: null, shape }],
})

const kafka = column(
  '_kafka',
  named({
    partition: 'int',
    offset: 'long',
    generation: 'int',
    timestamp: 'timestamptz',
    raw_timestamp: 'long',
    key: 'string',
    key_bytes: 'binary',
    headers: listOf(named({ key: 'string', value: 'binary' })),
    value: 'string',
    value_bytes: 'binary',
    tombstone: 'boolean',
    schema_id: 'int',
    error: 'string',
  }),
)

/** The year 10000. Python cannot read a later time. */
const timestampMsEnd = 253_402_300_800_000
const errorLengthMax = 500

/** How the values of one schema get into the columns. */
interface Plan extends Pick<Matched, 'ids'> {
  readonly root: Struct
}

interface Typed extends Decoded {
  readonly plan: Plan
}

class Encoder implements RowEncoder {
  #columns: Columns
  #file: ParquetFile
  readonly #kafka: Plan
  /** The plan for each decoder, or the reason why its schema gets no columns. */
  readonly #plans = { key: new WeakMap<object, Plan | string>(), value: new WeakMap<object, Plan | string>() }
  /** Each plan's writers for the columns of the current `#file`. */
  #writers = new WeakMap<Plan, readonly (Write | undefined)[]>()
  #errorRows = 0
  #lastError: string | null = null

  constructor(before: Columns) {
    const { columns, ids } = match(before, kafka, 0)
    this.#columns = columns
    this.#file = new ParquetFile(columns.fields)
    this.#kafka = { root: kafka, ids }
  }

  get bytes(): number {
    return this.#file.bytes
  }

  add(records: readonly TableRecord[], schemas: SchemasById): void {
    for (const record of records) this.#add(record, schemas)
  }

  finish(): EncodedRows {
    const files = this.#file.rows > 0 ? [this.#file.finish()] : []
    return { columns: this.#columns, files, errorRows: this.#errorRows, lastError: this.#lastError }
  }

  #add(record: TableRecord, schemas: SchemasById): void {
    const { partition, offset, generation, timestampMs, key, value, headers, problem } = record
    const framedKey = problem === undefined ? framedIn(record, 'key') : null
    const framedValue = problem === undefined ? framedIn(record, 'value') : null
    const found = problem ?? (framedValue && this.#decode('value', framedValue, schemas))
    // A key that fails to decode is no error: a binary key may only seem to name a schema, and the row has its bytes.
    const foundKey = framedKey && this.#decode('key', framedKey, schemas)
    const [typed, typedKey] = [found, foundKey].map(each => (typeof each === 'string' ? null : each))
    // The parser of records caps a timestamp at the largest safe integer.
    const isExact = Math.abs(timestampMs) < Number.MAX_SAFE_INTEGER
    const timeError = isExact ? null : 'a timestamp of the batch is too large to read exactly'
    const error = typeof found === 'string' ? found.slice(0, errorLengthMax).toWellFormed() : timeError
    if (error !== null) {
      this.#errorRows++
      this.#lastError = error
    }
    const isKeyText = key !== null && framedKey === null && isUtf8(key)
    const isValueText = value !== null && found === null && isUtf8(value)
    const isTime = timestampMs >= 0 && timestampMs < timestampMsEnd
    const details: Value = [
      partition,
      offset,
      generation,
      isTime ? BigInt(timestampMs) * 1000n : null,
      isTime || timestampMs === -1 || !isExact ? null : BigInt(timestampMs),
      isKeyText ? key : null,
      isKeyText ? null : key,
      headers.map(header => [header.key, header.value]),
      isValueText ? value : null,
      isValueText || (typed && !typed.hasMore) ? null : value,
      value === null && problem === undefined,
      framedValue && idOf(framedValue, schemas),
      error,
    ]

    const { places } = this.#file
    const ofKafka = this.#writersOf(this.#kafka)
    const ofValue = typed ? this.#writersOf(typed.plan) : []
    const ofKey = typedKey ? this.#writersOf(typedKey.plan) : []
    for (let at = 0; at < places.length; at++) {
      if (ofKafka[at]) ofKafka[at]!(details, 0)
      else if (ofValue[at]) ofValue[at]!(typed!.value, 0)
      else if (ofKey[at]) ofKey[at]!(typedKey!.value, 0)
      else writeNull(places[at]!, 0)
    }
    this.#file.rows++
  }

  /** Only a record that fits its schema adds columns, so stray bytes that name a schema leave none behind. */
  #decode(part: 'key' | 'value', { schema, bytes }: Framed, schemas: SchemasById): Typed | string {
    const source = schemas.get(schema) ?? 'it is not known'
    if (typeof source === 'string') return `schema ${schema}: ${source}`
    const decoded = decode(source, bytes)
    if (typeof decoded === 'string') return `schema ${schema}: ${decoded}`
    const { decoder, value, hasMore } = decoded
    const plan = this.#plans[part].get(decoder) ?? this.#plan(part, decoder, source.id)
    return typeof plan === 'string' ? `schema ${schema}: ${plan}` : { decoder, value, hasMore, plan }
  }

  #plan(part: 'key' | 'value', decoder: Decoded['decoder'], schemaId: number): Plan | string {
    const { shape } = decoder
    const root =
      part === 'key' ? column('_key', shape) : shape.kind === 'struct' ? shape : column('value', shape, false)
    const matched = attempt(() => match(this.#columns, root, schemaId))
    const plan = typeof matched === 'string' ? matched : { root, ids: matched.ids }
    this.#plans[part].set(decoder, plan)
    if (typeof matched === 'string') return plan
    if (JSON.stringify(matched.columns.fields) !== JSON.stringify(this.#columns.fields)) {
      this.#file = new ParquetFile(matched.columns.fields, this.#file)
      this.#writers = new WeakMap()
    }
    this.#columns = matched.columns
    return plan
  }

  #writersOf(plan: Plan): readonly (Write | undefined)[] {
    if (!this.#writers.has(plan)) this.#writers.set(plan, fieldWriters(this.#file.places, plan.root, plan.ids))
    return this.#writers.get(plan)!
  }
}

function idOf({ schema }: Framed, schemas: SchemasById): number | null {
  if (typeof schema === 'number') return schema
  const source = schemas.get(schema)
  return typeof source === 'object' ? source.id : null
}
