/**
 * Encodes schema-defined structures with very long arrays in steps, so that the event loop can run in
 * between. The bytes are the same as those of `encodeRecord`.
 */
import { flattenRope } from '../base/rope.ts'
import { type Steps, WorkSliceCounter } from '../io/steps.ts'
import { memberWriters } from './compile.ts'
import type { Draft, Message, StructNode } from './messages/schema.ts'
import { WireWriter } from './writer.ts'

/**
 * Returns a lazily mapped stand-in for an array that is to be encoded. Each element is created only as it is written.
 * This works because the encoder needs only the length and an iterator.
 */
export function lazily<T, Row>(items: readonly T[], toRow: (item: T) => Row): readonly Row[] {
  const rows = {
    length: items.length,
    *[Symbol.iterator]() {
      for (const item of items) yield toRow(item)
    },
  }
  return rows as unknown as readonly Row[]
}

/** How many bytes are copied in one step. */
const copiedBytesMax = 4 << 20

interface Output {
  to: WireWriter
  readonly pieces: Buffer[]
  readonly meter: WorkSliceCounter
}

type Row = Readonly<Record<string, unknown>>
type RowWriter = (output: Output, row: Row) => Steps<void> | null

/**
 * Returns an incremental encoder. `path` names an array in the body, then an array in that array's elements, and so on;
 * the encoder may yield between such elements. The value must not change during the encoding. The schema must be
 * flexible (compact), as all on-disk schemas are.
 */
export function longRecordEncoder<M extends Message>(schema: M, version: number, path: readonly string[]) {
  const write = rowWriter(schema.body, version, path)
  return function* (prefix: Buffer, draft: Draft<M>): Steps<Buffer> {
    const output: Output = { to: new WireWriter(), pieces: [prefix], meter: new WorkSliceCounter() }
    yield* write(output, draft as Row) ?? []
    cut(output)
    return yield* joined(output.pieces)
  }
}

function rowWriter(struct: StructNode, version: number, [name, ...deeper]: readonly string[]): RowWriter {
  const { before, after, element } = memberWriters(struct, { version, flexible: true }, name)
  if (name === undefined || element === null) {
    return ({ to }, row) => {
      before(to, row)
      after(to, row)
      return null
    }
  }
  const writeElement = rowWriter(element, version, deeper)
  return function* (output, row) {
    const elements = row[name] as readonly Row[]
    before(output.to, row)
    output.to.length32(elements.length, true)
    for (const one of elements) {
      const steps = writeElement(output, one)
      if (steps !== null) yield* steps
      if (!output.meter.isFullWith(1)) continue
      cut(output)
      yield
    }
    after(output.to, row)
  }
}

function cut(output: Output): void {
  const piece = flattenRope(output.to.finish())
  output.pieces.push(piece)
  output.to = new WireWriter(piece.length + 1024)
}

function* joined(pieces: readonly Buffer[]): Steps<Buffer> {
  const whole = Buffer.allocUnsafe(pieces.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  let pausedAt = 0
  for (const piece of pieces) {
    at += piece.copy(whole, at)
    if (at - pausedAt < copiedBytesMax) continue
    pausedAt = at
    yield
  }
  return whole
}
