/** Parses JSON for display. Unlike `JSON.parse`, it keeps the digits of numbers, and names in their order and however often they come. */

export type JsonNode =
  | { readonly type: 'string' | 'number' | 'literal'; readonly text: string }
  | { readonly type: 'object' | 'array'; readonly members: JsonMember[] }

export interface JsonMember {
  /** Null in an array. */
  readonly name: string | null
  readonly node: JsonNode
}

/** The tree is drawn by recursion. */
const depthMax = 200

/** Null unless the text is an object or an array. */
export function parseJson(text: string): JsonNode | null {
  if (!/^\s*[[{]/.test(text) || !isJson(text)) return null
  const top: JsonNode = { type: 'array', members: [] }
  const open = [top]
  let name: string | null = null
  // The text is valid, so the tokens need no checks, and commas and colons say nothing new.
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
