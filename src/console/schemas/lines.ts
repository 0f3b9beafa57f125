/** The lines of a schema, and which of them differ between two versions. */
import { diffArrays } from 'diff'
import type { SubjectDetail } from '../../services/registry/summary.ts'

export interface Line {
  readonly text: string
  readonly change: 'added' | 'removed' | null
}

/** Beyond this many changed lines, a comparison would block the page. All lines then count as changed. */
const changesMax = 2_000

export function comparedLines(before: SubjectDetail, after: SubjectDetail): Line[] {
  const old = linesOf(before)
  const current = linesOf(after)
  // A line does not change by getting a successor.
  const comparator = (a: string, b: string) => a === b || `${a},` === b || a === `${b},`
  const parts = diffArrays(old, current, { comparator, maxEditLength: changesMax }) ?? [
    { value: old, added: false, removed: true },
    { value: current, added: true, removed: false },
  ]
  return parts.flatMap(({ value, added, removed }) =>
    value.map((text): Line => ({ text, change: added ? 'added' : removed ? 'removed' : null })),
  )
}

function linesOf({ type, schema, references }: SubjectDetail): string[] {
  const head = references.map(({ name, subject, version }) => `// ${name} is version ${version} of ${subject}`)
  return [...head, ...(type === 'PROTOBUF' ? schema : indented(schema)).trimEnd().split(/\r?\n/)]
}

/** Works on the tokens, because `JSON.parse` would round 64-bit numbers. */
function indented(json: string): string {
  let depth = 0
  const lineBreak = () => `\n${'  '.repeat(Math.min(Math.max(depth, 0), 50))}`
  return json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\}|\[\]|[[\]{},:]|\s+/g, token => {
    if (token === '{' || token === '[') depth++
    else if (token === '}' || token === ']') {
      depth--
      return lineBreak() + token
    } else if (token !== ',') return token === ':' ? ': ' : token.trim()
    return token + lineBreak()
  })
}
