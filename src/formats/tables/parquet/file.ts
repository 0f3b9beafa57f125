/**
 * A Parquet file with one row group. It can take over rows that were written with an earlier schema of the table.
 *
 * Readers join columns by position, so these must hold:
 * - Each row has one entry with repetition level 0 in every column, and a page begins only at such an entry.
 * - Every value passes through `Chunk.endPage` before the footer is written, so the bounds cover all of them.
 * - A column is known by its field id. Its name may change, and its type may only widen.
 */
import type { ColumnChunk, SchemaElement, SchemaTree } from 'hyparquet'
import { parquetMetadata, parquetSchema } from 'hyparquet/src/metadata.js'
import { ByteWriter } from 'hyparquet-writer/src/bytewriter.js'
import { writeMetadata } from 'hyparquet-writer/src/metadata.js'
import { invariant } from '../../../base/invariant.ts'
import type { Column, ColumnStatistics, ColumnType, DataFile } from '../../../io/table-format.ts'
import { Chunk, type Levels, type NoteDeadBuffer, type Page, pagesIn } from './chunk.ts'
import { boundBytes, decimalOf, type Storage, storageOf, typeOf } from './values.ts'

/** A column, a list's element, or a map's key or value. */
export interface Place extends Levels {
  readonly id: number
  readonly type: ColumnType
  readonly children: readonly Place[]
  /** The chunk of a scalar column, or the chunks of all columns within a struct, list or map. */
  readonly chunks: readonly Chunk[]
}

interface Leaf extends Levels {
  readonly id: number
  readonly type: string
  readonly path: string[]
  /** From the innermost to the root. */
  readonly parents: readonly (Levels & { readonly id: number })[]
  readonly chunk: Chunk
}

/** A column of an earlier file. */
interface Stored {
  readonly storage: Storage
  pages(): Iterable<Page>
}

const rootId = 0
const magic = Buffer.from('PAR1')
/** The size limits of unfinished pages before compression: for all columns together, and for one column. */
const pendingBytesMax = 4 << 20
const pageBytesMax = 256 << 10
/** A reader may decompress the whole row group, so rows that compress better than this count as larger. */
const compressionMax = 16
/** Manifests have statistics for this many columns. */
const statisticsMax = 100

export class ParquetFile {
  readonly places: readonly Place[]
  rows = 0
  readonly #schema: SchemaElement[]
  readonly #leaves: Leaf[] = []

  /** Takes over the rows of `earlier`, which must not be used afterwards. */
  constructor(fields: readonly Column[], earlier?: ParquetFile, noteDeadBuffer?: NoteDeadBuffer) {
    const before = new Map((earlier ? earlier.#leaves : []).map(leaf => [leaf.id, leaf]))
    this.#schema = [{ name: 'table', num_children: fields.length }]
    const root = { id: rootId, repetition: 0, definition: 0 }
    this.places = fields.map(field => this.#place(field, root, [], [root], before))
    for (const { chunk } of this.#leaves)
      chunk.pageBytesMax = Math.min(pageBytesMax, pendingBytesMax / this.#leaves.length)
    if (!earlier?.rows) return
    const stored = new Map<number, Stored>()
    for (const leaf of before.values()) {
      const { chunk } = leaf
      const pages = () => {
        chunk.endPage()
        return pagesIn(chunk.pages.content, chunk.storage, leaf, noteDeadBuffer)
      }
      for (const { id } of [leaf, ...leaf.parents])
        if (!stored.has(id)) stored.set(id, { storage: chunk.storage, pages })
    }
    for (const leaf of this.#leaves) if (leaf.chunk !== before.get(leaf.id)?.chunk) copy(leaf, stored)
    this.rows = earlier.rows
  }

  get bytes(): number {
    let stored = 0
    let plain = 0
    for (const { chunk } of this.#leaves) {
      stored += chunk.pages.length + chunk.pendingBytes
      plain += chunk.uncompressedBytes
    }
    return Math.max(stored, plain / compressionMax)
  }

  /** Appends the rows of a file that this class wrote. */
  addFile(file: Uint8Array, noteDeadBuffer?: NoteDeadBuffer): void {
    const bytes = Buffer.from(file.buffer, file.byteOffset, file.length)
    const metadata = parquetMetadata(bytes, { geoparquet: false })
    if (metadata.row_groups.length !== 1) throw new Error('a data file was written by another program')
    const chunks = metadata.row_groups[0]!.columns.values()
    const types = new Map(this.#leaves.map(({ id, type }) => [id, type]))
    const stored = new Map<number, Stored>()
    const visit = ({ element, children }: SchemaTree, outer: Levels, ids: readonly number[]) => {
      const levels = {
        repetition: outer.repetition + Number(element.repetition_type === 'REPEATED'),
        definition: outer.definition + Number(element.repetition_type !== 'REQUIRED'),
      }
      const within = element.field_id === undefined ? ids : [...ids, element.field_id]
      for (const child of children) visit(child, levels, within)
      if (children.length > 0) return
      const type = typeOf(element)
      const now = types.get(element.field_id!)
      if (now === undefined || widerOf(type, now) !== now)
        throw new Error(`a data file has the column ${element.name}, which the table lacks`)
      const { data_page_offset: start, total_compressed_size: length } = chunks.next().value!.meta_data!
      const storage = storageOf(type)
      const pages = () =>
        pagesIn(bytes.subarray(Number(start), Number(start + length)), storage, levels, noteDeadBuffer)
      for (const id of within) if (!stored.has(id)) stored.set(id, { storage, pages })
    }
    for (const child of parquetSchema(metadata).children) visit(child, { repetition: 0, definition: 0 }, [rootId])
    this.rows += Number(metadata.num_rows)
    for (const leaf of this.#leaves) {
      copy(leaf, stored)
      if (leaf.repetition === 0 && leaf.chunk.entries !== this.rows)
        throw new Error('a column of a data file has a wrong number of rows')
    }
  }

  finish(): DataFile {
    let offset = magic.length
    const columns = this.#leaves.map(leaf => {
      invariant(leaf.repetition > 0 || leaf.chunk.entries === this.rows, 'a column has an entry for each row')
      leaf.chunk.endPage()
      offset += leaf.chunk.pages.length
      return footerEntryOf(leaf, offset - leaf.chunk.pages.length)
    })
    const rows = BigInt(this.rows)
    const plainBytes = this.#leaves.reduce((sum, { chunk }) => sum + chunk.uncompressedBytes, 0)
    const footer = new ByteWriter()
    const metadata = {
      version: 1,
      // Java ignores the statistics of texts unless it can parse this.
      created_by: 'tidelog version 1.0.0 (build tables)',
      schema: this.#schema,
      num_rows: rows,
      row_groups: [{ columns, num_rows: rows, total_byte_size: BigInt(plainBytes) }],
      metadata_length: 0,
    }
    writeMetadata(footer, metadata, Infinity)
    const pages = this.#leaves.map(({ chunk }) => chunk.pages.content)
    const unrepeated = this.#leaves.filter(leaf => leaf.repetition === 0)
    return {
      bytes: Buffer.concat([magic, ...pages, footer.getBytes(), magic]),
      rows: this.rows,
      statistics: unrepeated.slice(0, statisticsMax).map(statisticsOf),
    }
  }

  #place(
    column: Column,
    outer: Levels,
    outerPath: string[],
    parents: Leaf['parents'],
    before: Map<number, Leaf>,
  ): Place {
    const { id, name, required, type } = column
    const own = { id, repetition: outer.repetition, definition: outer.definition + Number(!required) }
    const element = { name, field_id: id, repetition_type: required ? 'REQUIRED' : 'OPTIONAL' } as const
    const path = [...outerPath, name]
    if (typeof type === 'string') {
      const chunk = before.get(id)?.type === type ? before.get(id)!.chunk : new Chunk(type, own)
      this.#schema.push({ ...element, ...chunk.storage.element })
      this.#leaves.push({ ...own, type, path, parents, chunk })
      return { ...own, type, children: [], chunks: [chunk] }
    }
    const members = membersOf(type)
    let inner: Levels = own
    if (type.type === 'struct') this.#schema.push({ ...element, num_children: members.length })
    else {
      const [annotation, group] = type.type === 'list' ? (['LIST', 'list'] as const) : (['MAP', 'key_value'] as const)
      this.#schema.push(
        { ...element, num_children: 1, converted_type: annotation, logical_type: { type: annotation } },
        { name: group, repetition_type: 'REPEATED', num_children: members.length },
      )
      path.push(group)
      inner = { repetition: own.repetition + 1, definition: own.definition + 1 }
    }
    const children = members.map(member => this.#place(member, inner, path, [own, ...parents], before))
    return { ...own, type, children, chunks: children.flatMap(child => child.chunks) }
  }
}

export function membersOf(type: Exclude<ColumnType, string>): readonly Column[] {
  if (type.type === 'struct') return type.fields
  if (type.type === 'list')
    return [{ id: type['element-id'], name: 'element', required: type['element-required'], type: type.element }]
  return [
    { id: type['key-id'], name: 'key', required: true, type: type.key },
    { id: type['value-id'], name: 'value', required: type['value-required'], type: type.value },
  ]
}

/** The one of two types that holds the values of both, if Iceberg can promote the other to it. */
export function widerOf(first: string, second: string): string | null {
  if (first === second) return first
  const pair = [first, second].sort().join()
  if (pair === 'int,long') return 'long'
  if (pair === 'double,float') return 'double'
  const a = decimalOf(first)
  const b = decimalOf(second)
  if (a === null || a.scale !== b?.scale) return null
  return a.precision > b.precision ? first : second
}

/**
 * Fills a column for the earlier rows. `stored` has their columns by id, and maps the id of each struct, list and map
 * to one column within it.
 */
function copy({ id, parents, chunk }: Leaf, stored: ReadonlyMap<number, Stored>): void {
  const same = stored.get(id)
  if (same) {
    for (const page of same.pages()) chunk.addPage(page, same.storage)
    return
  }
  // A new column has a null wherever its struct occurs. Any other column of that struct tells where that is.
  const struct = parents.find(parent => stored.has(parent.id))!
  for (const { repetitions, definitions } of stored.get(struct.id)!.pages()) {
    for (let at = 0; at < definitions.length; at++) {
      if (repetitions[at]! <= struct.repetition)
        chunk.addLevels(repetitions[at]!, Math.min(definitions[at]!, struct.definition))
    }
  }
}

function footerEntryOf({ type, path, chunk }: Leaf, offset: number): ColumnChunk {
  const range = chunk.bounds?.range
  const [lower, upper] = range?.map(bound => (decimalOf(type) ? BigInt(bound as number) : bound)) ?? []
  const isExact = type !== 'string'
  return {
    file_offset: BigInt(offset),
    meta_data: {
      type: chunk.storage.element.type!,
      encodings: ['PLAIN', 'RLE'],
      path_in_schema: path,
      codec: 'ZSTD',
      num_values: BigInt(chunk.entries),
      total_uncompressed_size: BigInt(chunk.uncompressedBytes),
      total_compressed_size: BigInt(chunk.pages.length),
      data_page_offset: BigInt(offset),
      // Statistics without bounds are left out, because some readers would conclude that the column has only nulls.
      ...(range && {
        statistics: {
          null_count: BigInt(chunk.nulls),
          min_value: lower!,
          max_value: upper!,
          is_min_value_exact: isExact,
          is_max_value_exact: isExact,
        },
      }),
    },
  }
}

function statisticsOf({ id, type, chunk: { entries, nulls, bounds } }: Leaf): ColumnStatistics {
  const range = bounds?.range
  return {
    id,
    values: entries,
    nulls,
    ...((type === 'float' || type === 'double') && { nans: bounds!.nans }),
    ...(range && { lower: boundBytes(type, range[0]), upper: boundBytes(type, range[1]) }),
  }
}
