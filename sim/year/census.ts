/**
 * Counts the entries of every Map, Set and array that a node reaches through fields, so that a table is watched without
 * anyone having thought of it. Private fields are read through the inspector. What only a closure holds is not seen.
 */
import { type Runtime, Session } from 'node:inspector'

type Fields = [name: string, value: unknown][]

/** Returns the entries by class and field, such as `Metadata.topics`. It does not enter objects that are `isForeign`. */
export function countEntries(root: object, isForeign: (object: object) => boolean): Map<string, number> {
  using reader = new PrivateFieldReader()
  const counts = new Map<string, number>()
  // A Map's iterator also visits what is added meanwhile.
  const names = new Map<object, string>([[root, '']])
  const reach = (value: unknown, name: string) => {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return
    if (!names.has(value) && !isForeign(value)) names.set(value, name)
  }
  for (const [object, name] of names) {
    const isTable = object instanceof Map || object instanceof Set || Array.isArray(object)
    if (isTable) {
      const entries = [...object]
      counts.set(name, (counts.get(name) ?? 0) + entries.length)
      for (const entry of object instanceof Map ? entries.flat() : entries) reach(entry, name)
      continue
    }
    const type = object.constructor?.name ?? 'Object'
    const own = Object.entries(Object.getOwnPropertyDescriptors(object))
    const fields: Fields = own.map(([field, { value }]) => [field, value])
    if (type !== 'Object') fields.push(...reader.fieldsOf(object))
    // A plain object counts for the field that holds it.
    const owner = type === 'Object' || type === 'BoundedMap' ? name.split('.', 2).join('.') : type
    for (const [field, value] of fields) reach(value, type === 'BoundedMap' ? name : `${owner}.${field}`)
  }
  return counts
}

/** A session with the inspector of its own thread opens no port, and responds before `post` returns. */
class PrivateFieldReader implements Disposable {
  readonly #session = new Session()
  /** Passes values to and from the inspector. */
  readonly #box: { value?: unknown } = {}
  readonly #boxId: string | undefined
  readonly #withoutFields = new Set<unknown>()

  constructor() {
    this.#session.connect()
    Reflect.set(globalThis, 'censusBox', this.#box)
    this.#boxId = this.#post('Runtime.evaluate', { expression: 'censusBox' }).result.objectId
    Reflect.deleteProperty(globalThis, 'censusBox')
  }

  fieldsOf(object: object): Fields {
    if (this.#withoutFields.has(object.constructor)) return []
    this.#box.value = object
    const { objectId } = this.#call('function () { return this.value }', [])
    const { privateProperties = [] } = this.#post('Runtime.getProperties', { objectId, ownProperties: true })
    if (privateProperties.length === 0) this.#withoutFields.add(object.constructor)
    const fields = privateProperties.filter(({ value }) => value?.type === 'object' && value.objectId !== undefined)
    const values = fields.map(({ value }) => ({ objectId: value?.objectId }))
    this.#call('function (...values) { this.value = values }', values)
    return fields.map(({ name }, i) => [name, (this.#box.value as unknown[])[i]])
  }

  [Symbol.dispose](): void {
    this.#session.disconnect()
  }

  #call(functionDeclaration: string, values: object[]): Runtime.RemoteObject {
    return this.#post('Runtime.callFunctionOn', { objectId: this.#boxId, functionDeclaration, arguments: values })
      .result
  }

  #post(method: string, parameters: object) {
    let outcome: unknown
    this.#session.post(method, parameters, (error, response) => {
      outcome = error ?? response
    })
    if (outcome instanceof Error) throw outcome
    return outcome as { result: Runtime.RemoteObject; privateProperties?: Runtime.PropertyDescriptor[] }
  }
}
