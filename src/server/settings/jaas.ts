/**
 * The value of `sasl.jaas.config`: `MODULE FLAG NAME=VALUE …;`, once or more. Quotes, escapes and comments are those of Java's
 * StreamTokenizer, with which Kafka reads it. Unlike in Kafka, the last semicolon may be missing.
 */

export interface LoginModule {
  /** The class name without its package, such as `PlainLoginModule`. */
  readonly name: string
  readonly options: ReadonlyMap<string, string>
}

/**
 * The error text for a malformed JAAS config, appended to the setting's name. The value contains passwords and is never
 * shown.
 */
export const jaasForm = 'must have the form MODULE required NAME="VALUE" …;'

/**
 * A backslash before whitespace is skipped, because YAML keeps the line continuations of text copied from a properties
 * file.
 */
const blankOrComment = String.raw`\\?\s+|/\*[^]*?\*/|/.*`
const value = String.raw`"(?<double>(?:[^"\\]|\\.)*)"|'(?<single>(?:[^'\\]|\\.)*)'|(?<bare>[^\s;"'][^\s;]*)`
const token = new RegExp(String.raw`${blankOrComment}|(?<end>;)|(?<word>[^\s;=/"']+)(?:\s*=\s*(?:${value}))?`, 'gy')

/** Returns null if the text is malformed. */
export function parseJaas(text: string): readonly LoginModule[] | null {
  const modules: LoginModule[] = []
  let options: Map<string, string> | null = null
  let length = 0
  for (const match of text.matchAll(token)) {
    length += match[0].length
    const { end, word, double, single, bare } = match.groups ?? {}
    if (end !== undefined) options = null
    if (word === undefined) continue
    if (options === null) {
      options = new Map()
      modules.push({ name: word.slice(word.lastIndexOf('.') + 1), options })
    }
    const quoted = double ?? single
    const given = quoted === undefined ? bare : unescaped(quoted)
    if (given !== undefined) options.set(word, given)
  }
  return length === text.length ? modules : null
}

const controls: Readonly<Record<string, string>> = { a: '\x07', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' }

function unescaped(text: string): string {
  return text.replaceAll(/\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))/g, (_, octal: string | undefined, plain: string) =>
    octal === undefined ? (controls[plain] ?? plain) : String.fromCharCode(Number.parseInt(octal, 8)),
  )
}
