/**
 * Parses the file given with `--config`. It has either `name=value` lines in Java's properties format, so that Kafka's
 * own files work, or one JSON object. Each setting keeps its line number for error messages. They quote no
 * line, because it may hold a password.
 */
import { decodeText, splitLines, unreadable } from '../../base/text-file.ts'
import { type Findings, type GivenSetting, withoutQuotes } from './given-setting.ts'

/** Returns the file's settings in order. A duplicate name causes a warning, and the last value wins, as in Java. */
export function parseConfigFile(path: string, bytes: Uint8Array, findings: Findings): GivenSetting[] {
  const text = decodeText(bytes)
  const entries = isJson(text) ? jsonEntries(path, text, findings) : lineEntries(path, text, findings)
  const lines = new Map<string, number>()
  return entries.map(({ name, text, line }) => {
    const place = `${path}, line ${line}`
    if (`${name}${text}`.includes(unreadable)) {
      findings.errors.push(`${place}: has characters that are not UTF-8; save the file as UTF-8.`)
    }
    const given = name === 'set' ? text.slice(0, text.indexOf('=')) : name
    const before = lines.get(given)
    if (before !== undefined) {
      findings.warnings.push(
        `${path}: ${given} is given in line ${before} and again in line ${line}; the last one counts`,
      )
    }
    lines.set(given, line)
    return { name, text, place: `${name} in ${place}` }
  })
}

/**
 * Whether the file is JSON. Leading comments are skipped: JSON does not allow them, but the JSON parser then gives the
 * clearest error.
 */
function isJson(text: string): boolean {
  const first = splitLines(text).find(line => !/^\s*($|#|\/\/)/.test(line))
  return first?.trimStart().startsWith('{') === true
}

interface Entry {
  readonly name: string
  readonly text: string
  readonly line: number
}

// The properties format.

function lineEntries(path: string, text: string, { errors }: Findings): Entry[] {
  const lines = logicalLines(text)
  const pasted = lines.find(({ content }) => content.lastIndexOf('-----BEGIN ') > content.lastIndexOf('-----END '))
  if (pasted !== undefined) {
    // Do not report the other lines, which may belong to a private key.
    errors.push(
      `${path}, line ${pasted.line}: PEM has no END here; end each of its lines but the last with a backslash.`,
    )
    return []
  }
  return lines.flatMap(({ content, line }) => {
    const [, name, value = ''] = /^((?:\\.|[^\\=:\s])+)(?:\s*[=:]|\s)\s*(.*)$/s.exec(content) ?? []
    const read = isNoPath.test(content) ? unescapedAsJava : unescaped
    if (name !== undefined) return [{ name: unescaped(name), text: read(withoutQuotes(value.trim())), line }]
    errors.push(`${path}, line ${line}: the line must have the form name=value.`)
    return []
  })
}

/** Returns the lines without comments and empty lines. A trailing backslash continues a line on the next one. */
function logicalLines(text: string): { readonly content: string; readonly line: number }[] {
  const lines: { content: string; line: number }[] = []
  let open: { content: string; line: number } | null = null
  for (const [index, natural] of splitLines(text).entries()) {
    const part = natural.trim()
    if (open === null && (part === '' || /^[#!]/.test(part))) continue
    const current: { content: string; line: number } = open ?? { content: '', line: index + 1 }
    current.content += part
    open = isContinued(current.content) ? current : null
    if (open === null) lines.push(current)
    else current.content = current.content.slice(0, -1)
  }
  if (open !== null) lines.push(open)
  return lines
}

/**
 * Whether a line continues on the next. A trailing backslash may instead end a Windows path: `data-dir=C:\tidelog\`.
 */
function isContinued(content: string): boolean {
  const backslashes = /\\*$/.exec(content)?.[0].length ?? 0
  return backslashes % 2 === 1 && (isNoPath.test(content) || !windowsPath.test(content))
}

/** Matches a line with JAAS or PEM, in which every backslash is an escape. */
const isNoPath = /^[\w.-]*sasl\.jaas\.config\b|-----BEGIN /

const windowsPath = /[=:\s]\s*["']?(?:[A-Za-z]:\\(?!\\)|\\\\[^\\])/

/**
 * Decodes the escapes that Java's tools write, such as `\u00e9` and `\:`. A text with any other backslash is taken for
 * a Windows path and left unchanged.
 */
function unescaped(text: string): string {
  return /^(?:[^\\]|\\(?:[\\:=#! ]|u[0-9a-fA-F]{4}))*$/.test(text) ? unescapedAsJava(text) : text
}

const controls: Readonly<Record<string, string>> = { f: '\f', n: '\n', r: '\r', t: '\t' }

function unescapedAsJava(text: string): string {
  return text.replaceAll(/\\(?:u([0-9a-fA-F]{4})|(.))/g, (_, code: string | undefined, plain: string) =>
    code === undefined ? (controls[plain] ?? plain) : String.fromCharCode(Number.parseInt(code, 16)),
  )
}

// JSON.

/** Reads flat names and values. Broker configs may also be in a nested object under `set`. */
function jsonEntries(path: string, text: string, { errors }: Findings): Entry[] {
  let parsed: unknown
  try {
    parsed = JSON.parse(text, keepDigits)
  } catch (error) {
    errors.push(`${path}: is not JSON (${jsonMistakeIn(text, error as Error)}).`)
    return []
  }
  return jsonNames(text).flatMap(({ parent, name, line }) => {
    const outer = parsed as Readonly<Record<string, unknown>>
    if (parent !== null && parent !== 'set') return []
    const value = parent === null ? outer[name] : (outer[parent] as Readonly<Record<string, unknown>>)[name]
    if (parent === null && name === 'set' && typeof value === 'object' && value !== null) return []
    if (typeof value === 'string' || typeof value === 'boolean') {
      return [parent === null ? { name, text: String(value), line } : { name: 'set', text: `${name}=${value}`, line }]
    }
    errors.push(`${path}, line ${line}: ${name} must be a string, a number, true or false.`)
    return []
  })
}

/** Describes a JSON syntax error. Uses the parser's message only if it has a position; the others quote the file. */
function jsonMistakeIn(text: string, { message }: Error): string {
  if (/ at position \d+( \(line \d+ column \d+\))?$/.test(message)) return message
  const [tokens = ''] = /^(?:[\s{}[\],:]|"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*|true|false|null)*/.exec(text) ?? []
  return tokens === text ? 'a value is missing' : `unexpected text in line ${splitLines(tokens).length}`
}

/** Converts numbers to strings. Integers beyond 2^53 keep their digits from the file, which parsing would round. */
function keepDigits(_name: string, value: unknown, context?: { readonly source?: string }): unknown {
  if (typeof value !== 'number') return value
  return Number.isInteger(value) && !Number.isSafeInteger(value) ? (context?.source ?? String(value)) : String(value)
}

/**
 * Lists the keys of the top-level object and of its child objects, with their line numbers. A duplicate key is listed
 * each time.
 */
function jsonNames(text: string): { readonly parent: string | null; readonly name: string; readonly line: number }[] {
  const names: { parent: string | null; name: string; line: number }[] = []
  const above: string[] = []
  let last = ''
  let line = 1
  let from = 0
  for (const match of text.matchAll(/("(?:[^"\\]|\\.)*")(\s*:)?|[{}[\]]/g)) {
    const [token, quoted, colon] = match
    line += splitLines(text.slice(from, match.index)).length - 1
    from = match.index
    if (colon !== undefined && quoted !== undefined) {
      last = JSON.parse(quoted) as string
      if (above.length > 2) continue
      names.push({ parent: above[1] ?? null, name: last, line })
    } else if (token === '{' || token === '[') above.push(last)
    else if (token === '}' || token === ']') above.pop()
  }
  return names
}
