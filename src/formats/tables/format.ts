/**
 * Makes a row of each record: `_kafka`, `_timestamp`, `_type`, a column for each field of the value's schema, and `_key`
 * if the key has a schema.
 */
import { isUtf8 } from 'node:buffer'
import { type Framed, framedIn } from '../../io/schema-framing.ts'
import type { KnownSchema, SchemasById } from '../../io/schemas.ts'
import type {
  Columns,
  EncodedRows,
  EncoderOptions,
  FieldMisfits,
  RowEncoder,
  TableFormat,
  TableRecord,
} from '../../io/table-format.ts'
import {
  hasOwnColumn,
  type Matched,
  match,
  noColumns,
  ownNumber,
  renamingSchemas,
  withCorrectedNames,
} from './columns.ts'
import { attempt, avroNamesOf, type Decoded, decode, decodeAgain, fieldAndReasonOf } from './decoders/by-schema.ts'
import {
  limits,
  listOf,
  type RowFindings,
  type Shape,
  type Struct,
  scalar,
  structOf,
  type Value,
} from './decoders/shapes.ts'
import { TimeZone, utc } from './decoders/times.ts'
import type { NoteDeadBuffer } from './parquet/chunk.ts'
import { ParquetFile } from './parquet/file.ts'
import { fieldWriters, type Write, writeNull } from './rows.ts'

export const tableFormatWith = (noteDeadBuffer?: NoteDeadBuffer): TableFormat => ({
  encoder: (columns, options = {}) =>
    new Encoder(columns && options.correctsNames ? withCorrectedNames(columns) : columns, options, noteDeadBuffer),
  merge({ fields }, files) {
    const merged = new ParquetFile(fields)
    for (const file of files) merged.addFile(file, noteDeadBuffer)
    return merged.finish()
  },
})

export const tableFormat = tableFormatWith()

const named = (types: Record<string, string | Shape>) =>
  structOf(
    Object.entries(types).map(([name, type]) => ({ name, shape: typeof type === 'string' ? scalar(type) : type })),
  )

const column = (name: string, shape: Shape, isOwn = true): Struct => ({
  kind: 'struct',
  fields: [{ name, ...(isOwn && { number: ownNumber(name) }), at: null, shape }],
})

/** It must gain no field: iceberg-rust cannot read the earlier files of a struct that has gained one. */
const kafka = named({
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
})

const ownFields = Object.entries({ _kafka: kafka, _timestamp: scalar('timestamptz'), _type: scalar('string') }).map(
  ([name, shape], at) => ({ name, number: ownNumber(name), at, shape }),
)

/** The year 10000. Python cannot read a later time. */
const timestampMsEnd = 253_402_300_800_000
const errorLengthMax = 500
const misfitFieldsMax = 8
/** Until a schema has a plan, its refined fields are read in the form that takes the most values. */
const allShapes = { has: () => true }
/** For tidelog's own columns, which convert nothing. */
const noFindings: RowFindings = { hasMore: false, problem: null }

/** How the values of one schema get into the columns. */
interface Plan extends Pick<Matched, 'ids' | 'unrefined'> {
  readonly root: Struct
}

interface Typed extends Decoded {
  readonly plan: Plan
}

class Encoder implements RowEncoder {
  readonly neededSchemas: readonly number[]
  readonly #zone: Pick<TimeZone, 'offsetMsOf'> | undefined
  readonly #noteDeadBuffer: NoteDeadBuffer | undefined
  #columns: Columns
  #file: ParquetFile
  readonly #own: Plan
  /** The plan for each decoder, or the reason why its schema gets no columns. */
  readonly #plans = { key: new WeakMap<object, Plan | string>(), value: new WeakMap<object, Plan | string>() }
  readonly #unrefinedOf = { key: unrefinedIn(this.#plans.key), value: unrefinedIn(this.#plans.value) }
  /** Each plan's writers for the columns of the current `#file`. */
  #writers = new WeakMap<Plan, readonly (Write | undefined)[]>()
  #errorRows = 0
  #lastError: string | null = null
  readonly #misfits = new Map<string, FieldMisfits>()
  #hasLocalTimes = false

  constructor(before: Columns | null, { timeZone }: EncoderOptions, noteDeadBuffer?: NoteDeadBuffer) {
    this.#noteDeadBuffer = noteDeadBuffer
    this.#zone = timeZone === undefined ? undefined : timeZone === 'UTC' ? utc : new TimeZone(timeZone)
    // A table that began without `_timestamp` and `_type` never gets them, because a filter on them would miss its old rows.
    const hasAll = before === null || hasOwnColumn(before, '_type')
    const root: Struct = { kind: 'struct', fields: hasAll ? ownFields : ownFields.slice(0, 1) }
    const { columns, ...placement } = match(before ?? noColumns, root, { id: 0, names: [], namesOf: () => [] })
    this.neededSchemas = renamingSchemas(columns)
    this.#columns = columns
    this.#file = new ParquetFile(columns.fields)
    this.#own = { root, ...placement }
  }

  get bytes(): number {
    return this.#file.bytes
  }

  add(records: readonly TableRecord[], schemas: SchemasById, plain?: KnownSchema | string): void {
    for (const record of records) this.#add(record, schemas, plain)
  }

  finish(): EncodedRows {
    const files = this.#file.rows > 0 ? [this.#file.finish()] : []
    const misfits = [...this.#misfits.values()].sort((a, b) => b.rows - a.rows).slice(0, misfitFieldsMax)
    const findings = { errorRows: this.#errorRows, lastError: this.#lastError, misfits }
    return { columns: this.#columns, files, ...findings, hasLocalTimes: this.#hasLocalTimes }
  }

  #add(record: TableRecord, schemas: SchemasById, plainSchema: KnownSchema | string | undefined): void {
    const { partition, offset, generation, timestampMs, key, value, headers, problem } = record
    const framedKey = problem === undefined ? framedIn(record, 'key') : null
    const framedValue = problem === undefined ? framedIn(record, 'value') : null
    const isPlain = value !== null && framedValue === null && problem === undefined
    const source = framedValue ? sourceOf(framedValue, schemas) : isPlain ? plainSchema : undefined
    const found =
      typeof source === 'object' ? this.#decode('value', source, framedValue?.bytes ?? value!, schemas) : source
    const typed = typeof found === 'object' ? found : null
    const typedKey = framedKey && this.#decodeKey(framedKey, schemas)

    // The typed columns come first, because their conversions can add to the row's findings.
    const { places } = this.#file
    const ofOwn = this.#writersOf(this.#own)
    const ofValue = typed ? this.#writersOf(typed.plan) : []
    const ofKey = typedKey ? this.#writersOf(typedKey.plan) : []
    for (let at = 0; at < places.length; at++) {
      if (ofValue[at]) ofValue[at]!(typed!.value, 0, typed!)
      else if (ofKey[at]) ofKey[at]!(typedKey!.value, 0, typedKey!)
      else if (!ofOwn[at]) writeNull(places[at]!, 0)
    }

    if (typed?.hasLocalTime || typedKey?.hasLocalTime) this.#hasLocalTimes = true
    if (typed?.problem) this.#countMisfit(typed.problem)
    const why = typeof found === 'string' ? found : (typed?.problem ?? null)
    const schemaId =
      typeof source === 'object' ? source.id : typeof framedValue?.schema === 'number' ? framedValue.schema : null
    const schemaName = framedValue?.schema ?? schemaId
    const valueError = problem ?? (why === null || schemaName === null ? why : `schema ${schemaName}: ${why}`)
    // The parser of records caps a timestamp at the largest safe integer.
    const isExact = Math.abs(timestampMs) < Number.MAX_SAFE_INTEGER
    const timeError = isExact ? null : 'a timestamp of the batch is too large to read exactly'
    const error = valueError?.slice(0, errorLengthMax).toWellFormed() ?? timeError
    if (error !== null) {
      this.#errorRows++
      this.#lastError = error
    }
    const isKeyText = key !== null && framedKey === null && isUtf8(key)
    const isValueText = isPlain && isUtf8(value)
    const isTime = timestampMs >= 0 && timestampMs < timestampMsEnd
    const timestamp = isTime ? BigInt(timestampMs) * 1000n : null
    const details: Value = [
      partition,
      offset,
      generation,
      timestamp,
      isTime || timestampMs === -1 || !isExact ? null : BigInt(timestampMs),
      isKeyText ? key : null,
      isKeyText ? null : key,
      headers.map(header => [header.key, header.value]),
      isValueText ? value : null,
      isValueText || (typed && !typed.hasMore && why === null) ? null : value,
      value === null && problem === undefined,
      schemaId,
      error,
    ]
    const own = [details, timestamp, typed?.typeName]
    for (let at = 0; at < this.#own.root.fields.length; at++) ofOwn[at]!(own, 0, noFindings)
    this.#file.rows++
  }

  #countMisfit(problem: string): void {
    const [field, why] = fieldAndReasonOf(problem)
    const rows = this.#misfits.get(field)?.rows ?? 0
    if (rows > 0 || this.#misfits.size < limits.columns) this.#misfits.set(field, { field, why, rows: rows + 1 })
  }

  /** A key that does not fit is no error: a binary key may only seem to name a schema, and the row has its bytes. */
  #decodeKey(framed: Framed, schemas: SchemasById): Typed | null {
    const source = sourceOf(framed, schemas)
    const found = typeof source === 'string' ? source : this.#decode('key', source, framed.bytes, schemas)
    return typeof found === 'string' ? null : found
  }

  /** Only a record that is not malformed adds columns, so stray bytes that name a schema leave none behind. */
  #decode(part: 'key' | 'value', source: KnownSchema, bytes: Buffer, schemas: SchemasById): Typed | string {
    const unrefinedOf = this.#unrefinedOf[part]
    const first = decode(source, bytes, unrefinedOf)
    if (typeof first === 'string') return first
    if (part === 'key' && first.problem !== null) return first.problem
    const known = this.#plans[part].get(first.decoder)
    const plan = known ?? this.#plan(part, first.decoder, source, schemas)
    if (typeof plan === 'string') return plan
    // Only the plan tells in which form to read refined fields.
    const decoded = known === undefined && source.type === 'JSON' ? decodeAgain(first, bytes, unrefinedOf) : first
    if (typeof decoded === 'string') return decoded
    const { decoder, value, typeName, hasMore, problem } = decoded
    if (part === 'key' && problem !== null) return problem
    return { decoder, value, typeName, hasMore, problem, plan, hasLocalTime: false, zone: this.#zone }
  }

  #plan(part: 'key' | 'value', decoder: Decoded['decoder'], source: KnownSchema, schemas: SchemasById): Plan | string {
    const { shape } = decoder
    const root =
      part === 'key' ? column('_key', shape) : shape.kind === 'struct' ? shape : column('value', shape, false)
    const namesOf = (id: number) => {
      const other = schemas.get(id)
      return typeof other === 'object' ? avroNamesOf(other) : []
    }
    const version = { id: source.id, names: avroNamesOf(source), namesOf }
    const matched = attempt(() => match(this.#columns, root, version))
    const plan = typeof matched === 'string' ? matched : { root, ids: matched.ids, unrefined: matched.unrefined }
    this.#plans[part].set(decoder, plan)
    if (typeof matched === 'string') return plan
    if (JSON.stringify(matched.columns.fields) !== JSON.stringify(this.#columns.fields)) {
      this.#file = new ParquetFile(matched.columns.fields, this.#file, this.#noteDeadBuffer)
      this.#writers = new WeakMap()
    }
    this.#columns = matched.columns
    return plan
  }

  #writersOf(plan: Plan): readonly (Write | undefined)[] {
    if (!this.#writers.has(plan)) this.#writers.set(plan, fieldWriters(this.#file.places, plan.root, plan))
    return this.#writers.get(plan)!
  }
}

const unrefinedIn = (plans: WeakMap<object, Plan | string>) => (decoder: object) => {
  const plan = plans.get(decoder)
  return typeof plan === 'object' ? plan.unrefined : allShapes
}

const sourceOf = ({ schema }: Framed, schemas: SchemasById) => schemas.get(schema) ?? 'it is not known'
