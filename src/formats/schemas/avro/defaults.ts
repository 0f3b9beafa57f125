/** Whether the default of an Avro field is a value of its type. */
import { isObject, member } from '../json-text.ts'
import { type AvroField, type AvroType, symbolsOf } from './types.ts'

export const hasValidDefault = (field: AvroField): boolean => isValue(field.type, field.attributes['default'])

function isValue(type: AvroType, value: unknown): boolean {
  switch (type.kind) {
    case 'null':
      return value === null
    case 'boolean':
      return typeof value === 'boolean'
    case 'int':
      return typeof value === 'number' && (value | 0) === value
    case 'long':
      // A JavaScript client rounds the largest long up when it serializes a schema again.
      return (typeof value === 'bigint' || Number.isInteger(value)) && Math.abs(Number(value)) <= 2 ** 63
    case 'float':
    case 'double':
      if (typeof value === 'string') return /^(?:NaN|-?Infinity|-?\d+(?:\.\d+)?)$/.test(value)
      return typeof value === 'number' || typeof value === 'bigint'
    case 'enum':
      return symbolsOf(type).includes(value as string)
    case 'array':
      return Array.isArray(value) && value.every(item => isValue(type.members[0]!, item))
    case 'map':
      return isObject(value) && Object.values(value).every(item => isValue(type.members[0]!, item))
    case 'union':
      return type.members.some(branch => isValue(branch, value))
    case 'record':
      return (
        isObject(value) &&
        type.fields.every(field => {
          const given = member(value, field.name)
          return given === undefined ? 'default' in field.attributes : isValue(field.type, given)
        })
      )
    default:
      return typeof value === 'string'
  }
}
