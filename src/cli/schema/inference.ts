/** Tries the schemas of a sample on the encoder of a table, and cuts them until it takes one. */

import { decode } from '../../formats/tables/decoders/by-schema.ts'
import { limits } from '../../formats/tables/decoders/shapes.ts'
import { tableFormat } from '../../formats/tables/format.ts'
import { membersOf } from '../../formats/tables/parquet/file.ts'
import type { KnownSchema } from '../../io/schemas.ts'
import type { ColumnType, EncodedRows } from '../../io/table-format.ts'
import type { JsonSample, Place } from './json-sample.ts'
import { type Draft, drafter, type Finding, strayShare } from './sample-schema.ts'

/** `errorRows` and `lastError` are those of a table that has the schema and the sample's kept values. */
export interface Inference extends Pick<EncodedRows, 'errorRows' | 'lastError'> {
  readonly text: string
  readonly findings: readonly Finding[]
}

/** A schema that must be cut leaves these for later versions, because a full table fails all their rows. */
const spareColumns = 50

export function infer({ root, count, kept }: JsonSample): Inference {
  const draftWith = drafter(root, count)
  // Each round makes text of one more list or map, so the rounds end.
  for (const asText = new Set<Place>(); ; ) {
    const draft = widestDraft(omitted => draftWith({ omitted, asText }))
    const source = sourceOf(draft)
    const [heaviest] = draft.collections.toSorted(([, a], [, b]) => b - a)[0] ?? []
    if (heaviest !== undefined && hasTooManyValues(source, kept)) asText.add(heaviest)
    else {
      const { errorRows, lastError } = encoded(source, kept)
      return { text: source.text, findings: draft.findings, errorRows, lastError }
    }
  }
}

/** Leaves out the rarest properties, if a table cannot have all. */
function widestDraft(without: (omitted: ReadonlySet<Place>) => Draft): Draft {
  const whole = without(new Set())
  if (fits(whole, 0)) return whole
  const ranked = whole.properties.toSorted(([, a], [, b]) => b - a).map(([place]) => place)
  const withFirst = (count: number) => without(new Set(ranked.slice(count)))
  let fitting = 0
  let tooMany = ranked.length
  while (tooMany - fitting > 1) {
    const middle = (fitting + tooMany) >> 1
    if (fits(withFirst(middle), spareColumns)) fitting = middle
    else tooMany = middle
  }
  return withFirst(fitting)
}

/** Each field without a type counts too, so that there is a column for it when the user adds one. */
function fits(draft: Draft, spare: number): boolean {
  const { errorRows, columns } = encoded(sourceOf(draft), [Buffer.from('null')])
  const unknown = draft.findings.filter(({ reason }) => reason === 'null' || reason === 'empty').length
  return errorRows === 0 && widthOf({ type: 'struct', fields: columns.fields }) + unknown + spare <= limits.columns
}

const widthOf = (type: ColumnType): number =>
  typeof type === 'string' ? 1 : membersOf(type).reduce((sum, member) => sum + widthOf(member.type), 0)

function hasTooManyValues(source: KnownSchema, values: readonly Buffer[]): boolean {
  let failures = 0
  return values.some(value => {
    const decoded = decode(source, value)
    if (typeof decoded === 'string' && decoded.endsWith(`more than ${limits.recordValues} values`)) failures++
    return failures > values.length * strayShare
  })
}

function sourceOf({ schema }: Draft): KnownSchema {
  const text = JSON.stringify({ $schema: 'http://json-schema.org/draft-07/schema#', ...schema }, null, 2)
  return { id: 1, type: 'JSON', text, imports: [] }
}

function encoded(source: KnownSchema, values: readonly Buffer[]): EncodedRows {
  const encoder = tableFormat.encoder(null)
  const record = { partition: 0, offset: 0, generation: 0, timestampMs: 0, key: null, headers: [] }
  const records = values.map(value => ({ ...record, value }))
  encoder.add(records, new Map(), source)
  return encoder.finish()
}
