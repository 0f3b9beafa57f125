/** Gathers the types of JSON values, and describes them with a JSON Schema that suits a table. */

/** What was found in one place of the values. */
class Place {
  readonly types = new Set<string>()
  /** Whether every string was a date and time. */
  isDateTime = true
  properties = new Map<string, Place>()
  /** The values of an object that has too many names to be a struct. */
  entries: Place | null = null
  items: Place | null = null
}

/** An object with more names probably has ids as its keys, which would use up a table's columns. */
const propertiesMax = 200
/** Deeper values are left open, which gives a column of JSON text. */
const depthMax = 8
const dateTime = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$/
const idLike = /^(?:\d+|[0-9a-f-]{24,})$/i

export class JsonSample {
  count = 0
  readonly #root = new Place()

  /** Returns false if the text is not JSON. */
  add(text: string): boolean {
    let value: unknown
    try {
      value = JSON.parse(text.replace(/^\ufeff/, ''))
    } catch {
      return false
    }
    this.count++
    include(this.#root, value, 0)
    return true
  }

  schema(): object {
    return { $schema: 'http://json-schema.org/draft-07/schema#', ...schemaOf(this.#root) }
  }
}

function include(place: Place, value: unknown, depth: number): void {
  if (depth > depthMax) return
  const isLong = Number.isInteger(value) && Math.abs(value as number) < 2 ** 63
  const type = value === null ? 'null' : Array.isArray(value) ? 'array' : isLong ? 'integer' : typeof value
  place.types.add(type)
  if (typeof value === 'string') place.isDateTime &&= dateTime.test(value)
  if (Array.isArray(value)) {
    place.items ??= new Place()
    for (const item of value) include(place.items, item, depth + 1)
  }
  if (type !== 'object') return
  for (const [name, member] of Object.entries(value as object)) {
    const isNew = !place.properties.has(name)
    if (isNew && depth > 0 && (idLike.test(name) || place.properties.size >= propertiesMax))
      place.entries ??= new Place()
    if (isNew && place.entries === null) place.properties.set(name, new Place())
    include(place.properties.get(name) ?? place.entries!, member, depth + 1)
  }
}

/** Makes one place of all that several have found. */
function merged(places: readonly Place[]): Place {
  const all = new Place()
  for (const type of places.flatMap(place => [...place.types])) all.types.add(type)
  all.isDateTime = places.every(place => place.isDateTime)
  for (const part of ['entries', 'items'] as const) {
    const parts = places.flatMap(place => place[part] ?? [])
    if (parts.length > 0) all[part] = merged(parts)
  }
  const members = places.flatMap(place => [...place.properties])
  for (const [name, same] of Map.groupBy(members, ([name]) => name))
    all.properties.set(name, merged(same.map(([, place]) => place)))
  return all
}

function schemaOf({ types, isDateTime, properties, entries, items }: Place): object {
  const listed = [...types].filter(type => type !== 'integer' || !types.has('number')).sort()
  // Nothing is known of a field that was always null.
  if (listed.every(type => type === 'null')) return {}
  const members = [...properties].map(([name, place]) => [name, schemaOf(place)])
  return {
    type: listed.length === 1 ? listed[0] : listed,
    ...(types.has('string') && isDateTime && { format: 'date-time' }),
    ...(items && { items: schemaOf(items) }),
    ...(entries && { additionalProperties: schemaOf(merged([entries, ...properties.values()])) }),
    // The registry lets a later version add properties only to a closed object.
    ...(!entries && members.length > 0 && { properties: Object.fromEntries(members), additionalProperties: false }),
  }
}
