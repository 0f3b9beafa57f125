/**
 * Interning and copying of plain data for the search. Equal values share one object and one id at every depth, so that
 * a million similar states need little memory. `replicaOf` makes a mutable copy for a step.
 *
 * Maps and Sets are compared by content, not by insertion order. A core whose behavior depended on that order would be
 * searched in only one of the orders, so the cores may depend only on sorted order or on none.
 */

/**
 * Stores each value and each of its parts once, frozen. A step that writes to shared data therefore throws immediately.
 */
export class SharedValues {
  readonly #ids = new Map<string, number>()
  readonly #values: object[] = []
  /** The ids of objects that were already returned, so that they need not be traversed again. */
  readonly #handedOut = new WeakMap<object, number>()

  /** Returns a text that is the same for two values exactly when they are equal. An object appears as its short id. */
  textOf(value: unknown): string {
    return textWith(value, object => `#${this.#idOf(object)}`)
  }

  /** Returns the canonical instance of all values equal to this one. */
  shared<T>(value: T): T {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value
    return this.#values[this.#idOf(value)] as T
  }

  #idOf(value: object): number {
    const familiar = this.#handedOut.get(value)
    if (familiar !== undefined) return familiar
    const text = structureOf(value, part => this.textOf(part))
    const known = this.#ids.get(text)
    if (known !== undefined) return known
    this.#ids.set(text, this.#values.length)
    const lockedValue = this.#lock(value)
    this.#values.push(lockedValue)
    // Does not cache a Map or Set by identity: it cannot be frozen, so it may have been modified by mistake.
    if (Object.isFrozen(lockedValue)) this.#handedOut.set(lockedValue, this.#values.length - 1)
    return this.#values.length - 1
  }

  /** Returns a frozen copy, because the argument may be part of a value that its owner still modifies. */
  #lock(value: object): object {
    if (Array.isArray(value)) return Object.freeze(value.map(item => this.shared(item)))
    if (value instanceof Map) return new Map([...value].map(([key, item]) => [key, this.shared(item)]))
    if (value instanceof Set) return new Set(value)
    const parts = Object.entries(value).map(([key, item]) => [key, this.shared(item)])
    return Object.freeze(Object.fromEntries(parts))
  }
}

/** The text of a value: equal for equal values, whatever the order of properties, Map entries and Set members. */
export function canonicalText(value: unknown): string {
  return textWith(value, object => structureOf(object, canonicalText))
}

function textWith(value: unknown, textOfObject: (value: object) => string): string {
  switch (typeof value) {
    case 'number':
    case 'boolean':
      return `${value}`
    case 'string':
      return JSON.stringify(value)
    case 'bigint':
      return `${value}n`
    case 'undefined':
      return 'u'
    case 'object':
      if (value === null) return 'null'
      return ArrayBuffer.isView(value) ? hexOf(value) : textOfObject(value)
    default:
      throw new TypeError(`the search takes plain data, not a ${typeof value}`)
  }
}

/** Serializes one level of a value, using `textOf` for its parts. */
function structureOf(value: object, textOf: (part: unknown) => string): string {
  if (Array.isArray(value)) {
    let text = '['
    for (const item of value) text += `${textOf(item)},`
    return `${text}]`
  }
  if (value instanceof Map) {
    const entries = [...value].map(([key, item]) => `${textOf(key)}:${textOf(item)}`)
    return `M{${entries.sort().join()}}`
  }
  if (value instanceof Set) return `S{${[...value].map(textOf).sort().join()}}`
  let text = '{'
  for (const key of Object.keys(value).sort()) text += `${key}:${textOf((value as Record<string, unknown>)[key])},`
  return `${text}}`
}

const hexOf = ({ buffer, byteOffset, byteLength }: ArrayBufferView) =>
  `B${Buffer.from(buffer, byteOffset, byteLength).toString('hex')}`

/**
 * Returns a mutable deep copy. The properties named in `shared` are not copied, and neither are byte arrays, which are
 * opaque to the cores.
 */
export function copyOf<T>(value: T, shared: ReadonlySet<string> = new Set()): T {
  return (typeof value === 'object' && value !== null ? copyOfObject(value, shared) : value) as T
}

function copyOfObject(value: object, shared: ReadonlySet<string>): object {
  if (Array.isArray(value)) return value.map(item => copyOf(item, shared))
  if (value instanceof Map) return new Map([...value].map(([key, item]) => [key, copyOf(item, shared)]))
  if (value instanceof Set) return new Set(value)
  if (ArrayBuffer.isView(value)) return value
  const copy: Record<string, unknown> = { ...value }
  for (const key in copy) {
    const item = copy[key]
    if (typeof item === 'object' && item !== null && !shared.has(key)) copy[key] = copyOfObject(item, shared)
  }
  return copy
}
