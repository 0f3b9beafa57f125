/** Derives the check of a JSON body from its schema. Each error names the field, as in `records[3].key`. */
import type { Schema } from '../../../base/json-schema.ts'
import { givenBytes, givenError, givenHeaders, givenLetterTopic } from '../../../wire/queue-operations.ts'
import { booleanIn, bytesIn, headersIn, listIn, objectIn, textIn, wrongField } from './fields.ts'

type Check = (value: unknown, field: string) => unknown

interface Keywords {
  readonly type?: string | readonly [string, 'null']
  readonly anyOf?: readonly [Schema, unknown]
  readonly enum?: readonly unknown[]
  readonly properties?: Readonly<Record<string, Schema>>
  readonly required?: readonly string[]
  readonly items?: Schema
  readonly maxItems?: number
  readonly minimum?: number
}

const whole = 'the body'

/** The check returns a copy in which bytes are decoded. It is built at its first use, so the start does not pay for it. */
export function bodyCheck<T>(schema: Schema<T>): (body: unknown) => T {
  let check: Check | undefined
  return body => {
    check ??= checkOf(schema)
    return check(body, whole) as T
  }
}

function checkOf(schema: Schema): Check {
  if (schema === givenBytes) return requiredBytesIn
  if (schema === givenHeaders) return (value, field) => headersIn(value ?? [], field)
  if (schema === givenError) return orNull((value, field) => (typeof value === 'string' ? value : textIn(value, field)))
  if (schema === givenLetterTopic) return orNull((value, field) => value !== false && textIn(value, field))
  const { type, anyOf, enum: values, items, maxItems = 0, minimum } = schema as Keywords
  if (anyOf !== undefined) return orNull(checkOf(anyOf[0]))
  if (typeof type === 'object') return orNull(checkOf({ ...schema, type: type[0] }))
  if (values !== undefined) return must(`be one of ${values.join(', ')}`, value => values.includes(value))
  if (type === 'string') return textIn
  if (type === 'boolean') return booleanIn
  if (type === 'integer' && minimum === undefined) return must('be a whole number', Number.isSafeInteger)
  if (minimum !== undefined)
    return must(
      `be a whole number of at least ${minimum}`,
      value => Number.isSafeInteger(value) && Number(value) >= minimum,
    )
  if (items === undefined) return objectCheck(schema as Keywords)
  const check = checkOf(items)
  return (value, field) => listIn(value, field, maxItems).map((item, at) => check(item, `${field}[${at}]`))
}

function objectCheck({ properties = {}, required = [] }: Keywords): Check {
  const checks = new Map(Object.entries(properties).map(([name, schema]) => [name, checkOf(schema)]))
  const names = [...checks.keys()]
  return (value, field) => {
    const given = objectIn(value, field, names)
    const prefix = field === whole ? '' : `${field}.`
    const checked: Record<string, unknown> = {}
    for (const name of required) if (given[name] === undefined) checks.get(name)?.(undefined, prefix + name)
    for (const name in given) checked[name] = checks.get(name)?.(given[name], prefix + name)
    return checked
  }
}

function requiredBytesIn(value: unknown, field: string): Buffer | null {
  if (value === undefined) throw wrongField(field, 'is missing; null is a tombstone')
  return bytesIn(value, field)
}

function orNull(check: Check): Check {
  return (value, field) => (value === null ? undefined : check(value, field))
}

function must(what: string, holds: (value: unknown) => boolean): Check {
  return (value, field) => {
    if (!holds(value)) throw wrongField(field, `must ${what}`)
    return value
  }
}
