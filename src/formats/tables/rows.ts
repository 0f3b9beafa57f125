/** Spreads the decoded values of a row over the columns of a file. */

import type { Matched } from './columns.ts'
import { inField } from './decoders/by-schema.ts'
import { Misfit, type RowFindings, type Shape, type Struct, type Value } from './decoders/shapes.ts'
import type { Place } from './parquet/file.ts'
import type { Scalar } from './parquet/values.ts'

type Placement = Pick<Matched, 'ids' | 'unrefined'>

export type Write = (value: Value, repetition: number, row: RowFindings) => void

/** Returns a writer for each of `places`, which takes the struct's value. Undefined where the struct has no field. */
export function fieldWriters(
  places: readonly Place[],
  struct: Struct,
  placement: Placement,
  path: readonly string[] = [],
) {
  const fields = new Map(struct.fields.map(field => [placement.ids.get(field), field]))
  return places.map((place): Write | undefined => {
    const field = fields.get(place.id)
    if (field === undefined) return undefined
    const { at, shape } = field
    const write = writerOf(place, placement.unrefined.has(shape) ? shape.unrefined! : shape, placement, [
      ...path,
      field.name,
    ])
    if (at === null) return write
    return (value, repetition, row) => write((value as readonly Value[] | null)?.[at], repetition, row)
  })
}

export function writeNull({ chunks, definition }: Place, repetition: number): void {
  for (const chunk of chunks) chunk.addLevels(repetition, definition - 1)
}

function writerOf(place: Place, shape: Shape, placement: Placement, path: readonly string[]): Write {
  const { children, chunks, definition } = place
  if (shape.kind === 'scalar') {
    const chunk = chunks[0]!
    const { convert, former } = shape
    if (former && place.type !== shape.type) return writerOf(place, former, placement, path)
    return (value, repetition, row) => {
      if (value == null) return chunk.addLevels(repetition, definition - 1)
      if (convert === undefined) return chunk.add(repetition, value as Scalar)
      const converted = convert(value, row)
      if (!(converted instanceof Misfit)) return chunk.add(repetition, converted)
      row.problem ??= inField(path, converted.why)
      chunk.addLevels(repetition, definition - 1)
    }
  }
  if (shape.kind === 'struct') {
    const writers = fieldWriters(children, shape, placement, path)
    return (value, repetition, row) => {
      if (value == null) return writeNull(place, repetition)
      for (let at = 0; at < children.length; at++) {
        const write = writers[at]
        if (write) write(value, repetition, row)
        else writeNull(children[at]!, repetition)
      }
    }
  }
  const [first, second] = children.map((child, at) => writerOf(child, shape.members[at]!, placement, path))
  return (value, repetition, row) => {
    if (value == null) return writeNull(place, repetition)
    let level = repetition
    for (const item of value as Iterable<Value>) {
      first!(second ? (item as Value[])[0] : item, level, row)
      second?.((item as Value[])[1], level, row)
      level = place.repetition + 1
    }
    // An empty list or map still needs one entry in each of its columns.
    if (level === repetition) for (const chunk of chunks) chunk.addLevels(repetition, definition)
  }
}
