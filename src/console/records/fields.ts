/** The fields of JSON values that the records tab shows as columns and filters by. Both are in the URL. */
import { type JsonNode, parseJson } from './json.ts'

export const auditTopic = '__tidelog_audit'

const resources = 'resourceName topic group user acl.resourceName tenant subject broker'.split(' ')

/** The audit topic's columns, with their labels. An event's resource is in a field that depends on the event. */
const auditFields = new Map([
  ['data.principal', 'Principal'],
  ['data.action', 'Event'],
  [resources.map(name => `data.details.${name}`).join('|'), 'Resource'],
  ['data.details.displayName', 'Display name'],
  ['data.outcome', 'Outcome'],
])

export const labelOf = (topic: string, field: string): string =>
  (topic === auditTopic && auditFields.get(field)) || field

export const defaultColumnsOf = (topic: string): string[] => (topic === auditTopic ? [...auditFields.keys()] : [])

export function columnsIn(topic: string, query: URLSearchParams): readonly string[] {
  const text = query.get('columns')
  return text === null ? defaultColumnsOf(topic) : [...new Set(text.match(/[^,]+/g))]
}

export const operators = [
  ['=', 'equals'],
  ['~', 'contains'],
  ['>', 'is greater than'],
  ['<', 'is less than'],
] as const

/** Each condition is a field, an operator and a text, as in `total>100`. */
export const conditionsIn = (where: string | null): string[] => [...new Set(where?.match(/[^\r\n]+/g))]

/** A backslash keeps the text's first character from being read as part of the operator. */
export const conditionOf = (field: string, operator: string, operand: string): string =>
  field + operator + operand.trim().replace(/^\\*[=>]/, '\\$&')

export function describeCondition(topic: string, condition: string): string {
  const at = condition.search(/[=~><]/)
  const verb = operators.find(([sign]) => sign === condition[at])?.[1]
  const operand = condition.slice(at + 1).replace(/^\\(?=\\*[=>])/, '')
  return verb === undefined ? condition : `${labelOf(topic, condition.slice(0, at))} ${verb} ${operand}`
}

/** Whether the text has none of the characters that separate fields and conditions. */
export const isField = (text: string): boolean => /^[^,=~><\r\n]+$/.test(text)

const suggestionsMax = 100
const depthMax = 6

/** The paths of the fields in these values, in the order of their first appearance. Of an array, only the first item. */
export function pathsIn(values: readonly string[]): string[] {
  const paths = new Set<string>()
  const walk = (node: JsonNode, path: readonly string[]) => {
    if (paths.size >= suggestionsMax) return
    if (path.length > 0 && node.type !== 'object') paths.add(path.join('.'))
    if (!('members' in node) || path.length === depthMax) return
    const members =
      node.type === 'object' ? node.members : node.members.slice(0, 1).filter(one => 'members' in one.node)
    for (const { name, node: inner } of members) walk(inner, [...path, name ?? '0'])
  }
  for (const node of values.map(parseJson)) if (node !== null) walk(node, [])
  return [...paths].filter(path => isField(path) && !path.includes('|'))
}
