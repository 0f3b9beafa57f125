/**
 * Parses JSON for display. Unlike `JSON.parse`, it preserves the exact digits of numbers, the order of keys, and
 * duplicate keys.
 */

export type JsonNode =
  | { readonly type: 'string' | 'number' | 'literal'; readonly text: string }
  | { readonly type: 'object' | 'array'; readonly members: JsonMember[] }

export interface JsonMember {
  /** Null for an array item. */
  readonly name: string | null
  readonly node: JsonNode
}

/** The limit on the nesting depth of JSON, because the tree is rendered recursively. */
const depthMax = 200

/** Returns null unless the text is a JSON object or array. */
export function parseJson(text: string): JsonNode | null {
  if (!/^\s*[[{]/.test(text) || !isJson(text)) return null
  const top: JsonNode = { type: 'array', members: [] }
  const open = [top]
  let name: string | null = null
  // The text is valid JSON, so the tokens need no checks, and commas and colons can be skipped.
  for (const [token] of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s,:[\]{}]+/g)) {
    const parent = open.at(-1) as typeof top
    if (token === '}' || token === ']') open.pop()
    else if (parent.type === 'object' && name === null) name = JSON.parse(token) as string
    else {
      const node = nodeOf(token)
      parent.members.push({ name, node })
      name = null
      if ('members' in node && open.push(node) > depthMax) return null
    }
  }
  return top.members[0]?.node ?? null
}

export function isJson(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

function nodeOf(token: string): JsonNode {
  if (token === '{' || token === '[') return { type: token === '{' ? 'object' : 'array', members: [] }
  if (token.startsWith('"')) return { type: 'string', text: JSON.parse(token) as string }
  return { type: /^[tfn]/.test(token) ? 'literal' : 'number', text: token }
}
