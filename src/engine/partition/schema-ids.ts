/**
 * Checks that keys and values name schemas that are registered for their topic (`confluent.value.schema.validation`).
 * It does not decode them. This node's metadata may lag, so it refuses an id only after it has caught up.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Rope } from '../../base/rope.ts'
import { guidIndexOf } from '../../cluster/schemas/guids.ts'
import type { StoredRegistry } from '../../cluster/schemas/stored-registry.ts'
import type { StoredSchema } from '../../cluster/schemas/types.ts'
import type { SchemaValidation } from '../../config/topic-settings.ts'
import type { Clock } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import { type Serialized, schemaKeyIn } from '../../io/schema-framing.ts'
import type { SchemaKey } from '../../io/schemas.ts'
import { Turns } from '../../io/turns.ts'
import { WireReader } from '../../wire/reader.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import { readRecord } from '../../wire/records.ts'
import type { RecordError, Refused } from '../api/storage.ts'

export interface SchemaLookup {
  readonly topic: string
  readonly clock: Clock
  readonly compute: Compute
  /** Read again after each wait, because a snapshot replaces the object. */
  registry(): StoredRegistry
  catchUp(): boolean | Promise<boolean>
}

type Field = keyof SchemaValidation

/** The first records whose keys, or whose values, name one schema. `schema` is null for those that name none. */
interface SchemaUse {
  readonly field: Field
  readonly schema: SchemaKey | null
  readonly indexes: number[]
}

/** The maximum number of record errors that are reported for a batch. */
export const recordErrorsMax = 100
/** Limits on a batch's schemas and a record's headers, because a small compressed batch can hold millions. */
const schemasMax = 1_000
const headersMax = 10_000
const fields = ['key', 'value'] as const

/** Caches the record names that each schema defines. Only names from subjects are looked up, which bounds the sets. */
const recordNames = new WeakMap<StoredSchema, Set<string>>()

/** The schemas that the records of one batch name. */
export class NamedSchemas {
  readonly #rules: SchemaValidation
  readonly #uses = { key: new Map<SchemaUse['schema'], SchemaUse>(), value: new Map<SchemaUse['schema'], SchemaUse>() }
  #hasTooMany = false

  constructor(rules: SchemaValidation) {
    this.#rules = rules
  }

  /** `records` holds the decompressed bytes after the header. Throws a `ProtocolError` if they are malformed. */
  addBatch(header: BatchHeader, records: Rope): this {
    const from = new WireReader(records, Number.POSITIVE_INFINITY)
    for (let index = 0; index < header.recordCount; index++) this.add(index, readRecord(from, header, headersMax))
    return this
  }

  add(index: number, record: Serialized): this {
    for (const field of fields) {
      if (this.#rules[field] === null || record[field] === null) continue
      const schema = schemaKeyIn(record, field)
      const uses = this.#uses[field]
      const indexes = uses.get(schema)?.indexes
      if (indexes !== undefined) {
        if (indexes.length < recordErrorsMax) indexes.push(index)
      } else if (uses.size < schemasMax) uses.set(schema, { field, schema, indexes: [index] })
      else this.#hasTooMany = true
    }
    return this
  }

  /** Null if all are registered for the topic. The error is retriable if this node cannot find out. */
  async refusal(lookup: SchemaLookup): Promise<Refused | null> {
    try {
      let refused = await this.#unregistered([...this.#uses.key.values(), ...this.#uses.value.values()], lookup)
      if (refused.some(({ schema }) => schema !== null)) {
        if (!(await lookup.catchUp())) return cannotCheck('the controller does not respond')
        refused = await this.#unregistered(refused, lookup)
      }
      if (refused.length > 0) return this.#invalid(refused, lookup.topic)
      if (!this.#hasTooMany) return null
      return { error: 'INVALID_RECORD', message: `The batch names more than ${schemasMax} schemas.` }
    } catch (error) {
      if (error instanceof TidelogError) return cannotCheck(error.message)
      throw error
    }
  }

  async #unregistered(uses: readonly SchemaUse[], lookup: SchemaLookup): Promise<SchemaUse[]> {
    const turns = new Turns(lookup.clock)
    const refused: SchemaUse[] = []
    for (const use of uses) if (!(await this.#isRegistered(use, lookup, turns))) refused.push(use)
    return refused
  }

  async #isRegistered({ field, schema }: SchemaUse, lookup: SchemaLookup, turns: Turns): Promise<boolean> {
    if (schema === null) return false
    if (typeof schema === 'string') await guidIndexOf(lookup.registry()).prepare(turns)
    const strategy = this.#rules[field]
    for (const id of typeof schema === 'number' ? [schema] : [...guidIndexOf(lookup.registry()).idsOf(schema)]) {
      if (turns.isOver(1 + (lookup.registry().subjectsOf(id).length >> 5))) await turns.next()
      const isFound =
        strategy === 'TopicNameStrategy'
          ? lookup.registry().subjectsOf(id).includes(`${lookup.topic}-${field}`)
          : await isUnderRecordName(id, strategy === 'RecordNameStrategy' ? '' : `${lookup.topic}-`, lookup)
      if (isFound) return true
    }
    return false
  }

  /** The messages do not say where else an id is registered, because the producer may not be allowed to know. */
  #invalid(refused: readonly SchemaUse[], topic: string): Refused {
    const errors = new Map<number, RecordError>()
    for (const { field, schema, indexes } of refused.slice(0, 2 * recordErrorsMax)) {
      const subject = {
        TopicNameStrategy: `the subject ${topic}-${field}`,
        RecordNameStrategy: "the subject of its record's name",
        TopicRecordNameStrategy: `the subject of ${topic}- and its record's name`,
      }[this.#rules[field] ?? 'TopicNameStrategy']
      const fault =
        schema === null
          ? `has no schema id. Write it with a serializer that registers its schema under ${subject}`
          : `names schema ${schema}, which is not registered under ${subject}`
      for (const batchIndex of indexes.filter(index => !errors.has(index))) {
        const batchIndexErrorMessage = `The ${field} of record ${batchIndex} ${fault} (confluent.${field}.schema.validation).`
        errors.set(batchIndex, { batchIndex, batchIndexErrorMessage })
      }
    }
    const recordErrors = [...errors.values()].sort((a, b) => a.batchIndex - b.batchIndex).slice(0, recordErrorsMax)
    return { error: 'INVALID_RECORD', message: recordErrors[0]!.batchIndexErrorMessage!, recordErrors }
  }
}

/** Whether the id has a subject that consists of `prefix` and the name of a record that its schema defines. */
async function isUnderRecordName(id: number, prefix: string, lookup: SchemaLookup): Promise<boolean> {
  const registry = lookup.registry()
  const schema = registry.schemas.get(id)
  const names = registry.subjectsOf(id).flatMap(one => (one.startsWith(prefix) ? one.slice(prefix.length) : []))
  if (schema === undefined || names.length === 0) return false
  const known = recordNames.get(schema) ?? new Set()
  if (names.some(name => known.has(name))) return true
  recordNames.set(schema, known)
  const { schemaWork } = lookup.compute
  if (schemaWork === undefined) throw new TidelogError('REFUSED', 'this broker does not parse schemas')
  const { type, text, references } = schema
  const imported = references.length === 1 ? (registry.schemas.get(references[0]!.id)?.text ?? null) : null
  const found = await schemaWork(`topic ${lookup.topic}`, 'recordsAmong', { type, text, imported, names })
  for (const name of found) known.add(name)
  return found.length > 0
}

const cannotCheck = (why: string): Refused => ({
  error: 'KAFKA_STORAGE_ERROR',
  message: `The schema ids cannot be checked now, so nothing was written: ${why}`,
})
