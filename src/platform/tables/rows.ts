/** Spreads the decoded values of a row over the columns of a file. */

import type { Field, Shape, Struct, Value } from './decoders/shapes.ts'
import type { Place } from './parquet/file.ts'
import type { Scalar } from './parquet/values.ts'

export type Write = (value: Value, repetition: number) => void

/** Returns a writer for each of `places`, which takes the struct's value. Undefined where the struct has no field. */
export function fieldWriters(places: readonly Place[], struct: Struct, ids: ReadonlyMap<Field, number>) {
  const fields = new Map(struct.fields.map(field => [ids.get(field), field]))
  return places.map((place): Write | undefined => {
    const field = fields.get(place.id)
    if (field === undefined) return undefined
    const { at } = field
    const write = writerOf(place, field.shape, ids)
    return at === null ? write : (value, repetition) => write((value as readonly Value[] | null)?.[at], repetition)
  })
}

export function writeNull({ chunks, definition }: Place, repetition: number): void {
  for (const chunk of chunks) chunk.addLevels(repetition, definition - 1)
}

function writerOf(place: Place, shape: Shape, ids: ReadonlyMap<Field, number>): Write {
  const { children, chunks, definition } = place
  if (shape.kind === 'scalar') {
    const chunk = chunks[0]!
    const { convert } = shape
    return (value, repetition) => {
      if (value == null) chunk.addLevels(repetition, definition - 1)
      else chunk.add(repetition, convert ? convert(value) : (value as Scalar))
    }
  }
  if (shape.kind === 'struct') {
    const writers = fieldWriters(children, shape, ids)
    return (value, repetition) => {
      if (value == null) return writeNull(place, repetition)
      for (let at = 0; at < children.length; at++) {
        const write = writers[at]
        if (write) write(value, repetition)
        else writeNull(children[at]!, repetition)
      }
    }
  }
  const [first, second] = children.map((child, at) => writerOf(child, shape.members[at]!, ids))
  return (value, repetition) => {
    if (value == null) return writeNull(place, repetition)
    let level = repetition
    for (const item of value as Iterable<Value>) {
      first!(second ? (item as Value[])[0] : item, level)
      second?.((item as Value[])[1], level)
      level = place.repetition + 1
    }
    // An empty list or map still needs one entry in each of its columns.
    if (level === repetition) for (const chunk of chunks) chunk.addLevels(repetition, definition)
  }
}
