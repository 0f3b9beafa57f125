/** Counts what a sample of JSON values has in each place, as the decoder of a table reads it. */

import { Cursor } from '../../formats/schemas/cursor.ts'
import {
  acceptMark,
  doubleAt,
  eachItem,
  eachMember,
  kindAt,
  longAt,
  type Start,
  stringAt,
  wordAt,
} from '../../formats/schemas/json-tokens.ts'
import { type Decoded, decode } from '../../formats/tables/decoders/by-schema.ts'
import { limits, Misfit } from '../../formats/tables/decoders/shapes.ts'
import { utc } from '../../formats/tables/decoders/times.ts'
import type { SchemaSource } from '../../io/schemas.ts'

const noCounts = {
  null: 0,
  boolean: 0,
  number: 0,
  string: 0,
  array: 0,
  object: 0,
  /** Arrays and objects without members. */
  empty: 0,
  /** Numbers that are written with more than digits. */
  fraction: 0,
  /** Numbers that such a column cannot hold. */
  notLong: 0,
  notDouble: 0,
  /** Strings that a timestamp column can hold, those of them with a time of day, and those without an offset. */
  time: 0,
  timeOfDay: 0,
  localTime: 0,
  /** The members of all objects, and those of them whose name seems to be an id. */
  members: 0,
  idMembers: 0,
}

/** What was found in one place of the values. */
export class Place {
  readonly counts = { ...noCounts }
  readonly properties = new Map<string, Place>()
  /** How many of `properties` have an id as their name. */
  ids = 0
  /** The members whose names are not kept, because there are too many. */
  entries: Place | null = null
  items: Place | null = null

  /** How many values are not null. */
  get present(): number {
    const { boolean, number, string, array, object } = this.counts
    return boolean + number + string + array + object
  }
}

/** Further names of an object, or of the whole sample, are counted together in `entries`. */
const namesMax = { ids: 20, object: 5000, sample: 100_000 }
/** Further values are counted, but not kept for the trial of the schema. */
const keptBytesMax = 64 << 20
/** About what a kept value takes besides its bytes. */
const keptOverhead = 256
const idLike = /^(?:\d+|[0-9a-f-]{24,})$/i
const sourceOf = (schema: object): SchemaSource => ({ type: 'JSON', text: JSON.stringify(schema), imports: [] })
const anyJson = sourceOf({})
const timeColumn = (decode(sourceOf({ type: 'string', format: 'date-time' }), Buffer.from('null')) as Decoded).decoder
  .shape

export class JsonSample {
  count = 0
  notJson = 0
  tooLarge = 0
  readonly root = new Place()
  readonly kept: Buffer[] = []
  #keptBytes = 0
  #names = 0

  add(value: Buffer): void {
    if (value.length > limits.recordBytes) this.tooLarge++
    else if (typeof decode(anyJson, value) === 'string') this.notJson++
    else {
      this.count++
      this.#keptBytes += value.length + keptOverhead
      if (this.#keptBytes <= keptBytesMax) this.kept.push(Buffer.from(value))
      const cursor = new Cursor(value, limits.recordValues)
      acceptMark(cursor)
      this.#include(this.root, cursor)
    }
  }

  /** The decoder has accepted the value, so it is well-formed and its depth is bounded. */
  #include(place: Place, cursor: Cursor): void {
    const { counts } = place
    const kind = kindAt(cursor) as Exclude<Start, 'end'>
    counts[kind]++
    if (kind === 'number') includeNumber(place, cursor)
    else if (kind === 'string') includeString(place, cursor)
    else if (kind === 'boolean' || kind === 'null') wordAt(cursor)
    else {
      let members = 0
      const include = (member: Place) => {
        members++
        this.#include(member, cursor)
      }
      if (kind === 'array') eachItem(cursor, () => include(itemsOf(place)))
      else eachMember(cursor, name => include(this.#member(place, name)))
      if (members === 0) counts.empty++
    }
  }

  #member(place: Place, name: string): Place {
    const { counts, properties } = place
    const isId = idLike.test(name)
    counts.members++
    if (isId) counts.idMembers++
    const isFull =
      (isId && place.ids >= namesMax.ids) || properties.size >= namesMax.object || this.#names >= namesMax.sample
    if (!properties.has(name) && !isFull) {
      properties.set(name, new Place())
      this.#names++
      if (isId) place.ids++
    }
    if (!properties.has(name)) place.entries ??= new Place()
    return properties.get(name) ?? place.entries!
  }
}

function itemsOf(place: Place): Place {
  place.items ??= new Place()
  return place.items
}

function includeNumber({ counts }: Place, cursor: Cursor): void {
  const start = cursor.at
  const from = () => Object.assign(cursor, { at: start })
  if (/[^-\d]/.test(wordAt(cursor))) counts.fraction++
  if (longAt(from()) === null) counts.notLong++
  if (doubleAt(from()) === null) counts.notDouble++
}

function includeString({ counts }: Place, cursor: Cursor): void {
  const text = stringAt(cursor)
  const row = { hasMore: false, problem: null, hasLocalTime: false, zone: utc }
  if (timeColumn.kind !== 'scalar' || timeColumn.convert!(text, row) instanceof Misfit) return
  counts.time++
  if (text.includes(':')) counts.timeOfDay++
  if (row.hasLocalTime) counts.localTime++
}

/** Makes one place of all that several have found. */
export function merged(places: readonly Place[]): Place {
  if (places.length === 1) return places[0]!
  const all = new Place()
  for (const name of Object.keys(noCounts) as (keyof typeof noCounts)[])
    for (const { counts } of places) all.counts[name] += counts[name]
  for (const part of ['entries', 'items'] as const) {
    const parts = places.flatMap(place => place[part] ?? [])
    if (parts.length > 0) all[part] = merged(parts)
  }
  const members = places.flatMap(place => [...place.properties])
  for (const [name, same] of Map.groupBy(members, ([name]) => name))
    all.properties.set(name, merged(same.map(([, place]) => place)))
  return all
}
