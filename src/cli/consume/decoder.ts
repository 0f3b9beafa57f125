/**
 * Decodes consumed keys and values that name a schema. The parsers run in a process with limits, as at the
 * broker, and load only when a record needs them. What cannot be decoded stays as it is, with the reason.
 */
import { exitCodes } from '../../base/errors.ts'
import { type Framed, framedIn } from '../../io/schema-framing.ts'
import { type Decoded, decodedOf, type KnownSchema, namesOf, type SchemaKey, unknownSchema } from '../../io/schemas.ts'
import { nodeClock } from '../../platform/clock.ts'
import { pack } from '../../platform/compute/packed.ts'
import { SchemaProcess } from '../../platform/compute/schema-process.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { askRegistry } from '../client/registry.ts'
import { failureOf } from '../terminal/failure.ts'
import { note, printable } from '../terminal/output.ts'
import type { ConsumedRecord } from './format.ts'

const fieldsPerJob = 2_000
/** Binary keys can resemble any number of ids. */
const rememberedMax = 100_000
/** With `--follow`, an id may be imported meanwhile, or deleted permanently. */
const rememberedMs = 10_000
const notesMax = 3
/** After a failure, the registry is not asked for this long. Apache Kafka has none. */
const pauseMs = 10_000

export class RecordDecoder implements AsyncDisposable {
  readonly #addresses: readonly Address[]
  readonly #parsers = new SchemaProcess(nodeClock)
  /** Null for an id that the registry does not have. */
  readonly #schemas = new Map<SchemaKey, KnownSchema | null>()
  readonly #noted = new Set<SchemaKey>()
  #rememberedUntilMs = 0
  #failure = { message: '', untilMs: 0 }

  constructor(addresses: readonly Address[]) {
    this.#addresses = addresses
  }

  async decode(
    records: readonly ConsumedRecord[],
    names: readonly ('key' | 'value')[],
  ): Promise<readonly ConsumedRecord[]> {
    const framed = (name: 'key' | 'value') => (names.includes(name) ? records.map(one => framedIn(one, name)) : [])
    const keys = framed('key')
    const values = framed('value')
    const fields = keys.concat(values).filter(one => one !== null)
    if (fields.length === 0) return records
    const decoded = new Map<Framed | null | undefined, Decoded>()
    for (let at = 0; at < fields.length; at += fieldsPerJob) {
      const byId = Map.groupBy(fields.slice(at, at + fieldsPerJob), one => one.schema)
      await this.#fetch([...byId.keys()])
      for (const [id, some] of byId)
        for (const [index, result] of (await this.#decode(id, some)).entries()) decoded.set(some[index], result)
    }
    for (const one of decoded.values()) {
      const id = one.guid ?? one.id
      if (!('problem' in one) || this.#noted.has(id) || this.#noted.size >= notesMax) continue
      this.#noted.add(id)
      note(printable(`not decoded with schema ${id}: ${one.problem}`))
    }
    return records.map((record, index) => withFields(record, decoded.get(keys[index]), decoded.get(values[index])))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#parsers.close()
  }

  async #fetch(all: readonly SchemaKey[]): Promise<void> {
    if (this.#schemas.size > rememberedMax || nodeClock.monotonicMs() > this.#rememberedUntilMs) {
      this.#schemas.clear()
      this.#rememberedUntilMs = nodeClock.monotonicMs() + rememberedMs
    }
    const ids = all.filter(id => !this.#schemas.has(id))
    if (ids.length === 0 || nodeClock.monotonicMs() < this.#failure.untilMs) return
    try {
      const readable = new Set(await askRegistry<SchemaKey[]>(this.#addresses, 'readable', { ids }))
      for (const id of ids)
        this.#schemas.set(id, readable.has(id) ? await askRegistry(this.#addresses, 'source', { id }) : null)
    } catch (error) {
      const { exitCode, message } = failureOf(error)
      const isSilent = exitCode === exitCodes.unreachable
      this.#failure = {
        message: isSilent ? 'no broker has a schema registry that responds' : message,
        untilMs: nodeClock.monotonicMs() + pauseMs,
      }
    }
  }

  async #decode(id: SchemaKey, some: readonly Framed[]): Promise<Decoded[]> {
    const source = this.#schemas.get(id)
    const failed = (problem: string) => some.map(() => ({ ...namesOf(id, source?.id), problem }))
    if (source == null) return failed(source === null ? unknownSchema : this.#failure.message)
    return this.#parsers.do('', 'decode', { source, fields: pack(some.map(one => one.bytes)) }).then(
      results => results.map(result => decodedOf(id, source, result)),
      error => failed(error.message),
    )
  }
}

/** Names each field, because a spread that adds fields takes as long as decoding the record. */
function withFields(record: ConsumedRecord, keyDecoded?: Decoded, valueDecoded?: Decoded): ConsumedRecord {
  const { topic, partition, offset, timestampMs, key, value, headers } = record
  return { topic, partition, offset, timestampMs, key, value, headers, keyDecoded, valueDecoded }
}

/** Replaces the decoded key and value with their JSON. */
export function withJson(record: ConsumedRecord): ConsumedRecord {
  const { keyDecoded, valueDecoded } = record
  if (keyDecoded === undefined && valueDecoded === undefined) return record
  return { ...record, key: jsonOf(keyDecoded) ?? record.key, value: jsonOf(valueDecoded) ?? record.value }
}

const jsonOf = (decoded?: Decoded) => (decoded && 'json' in decoded ? Buffer.from(decoded.json) : null)

export function withIntegerKey(record: ConsumedRecord): ConsumedRecord {
  const { key } = record
  if (key === null || ![2, 4, 8].includes(key.length)) return record
  return { ...record, key: Buffer.from(String(key.length === 8 ? key.readBigInt64BE() : key.readIntBE(0, key.length))) }
}
