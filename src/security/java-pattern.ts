/**
 * Translates Java regular expressions (`java.util.regex.Pattern`) into JavaScript's. The two agree on most of the
 * syntax. Java also has inline flags, quoting, possessive quantifiers and POSIX classes, and treats as literals some
 * punctuation that JavaScript rejects.
 */

export interface JavaPattern {
  /**
   * The source for a `RegExp` with the `v` flag. Java's group 1 becomes the named group `g1`, and so on, because the
   * translation adds groups of its own.
   */
  readonly source: string
  readonly groupCount: number
  /** The group number of each named group. */
  readonly groupNumbers: ReadonlyMap<string, number>
}

/**
 * Returns null if the pattern is invalid or uses a feature that has no translation, such as `\G`, `\X`, Unicode blocks
 * or the flag `U`.
 */
export function translateJavaPattern(pattern: string): JavaPattern | null {
  try {
    const translated = new JavaRegexTranslator(pattern).translate()
    new RegExp(translated.source, 'v')
    return translated
  } catch (error) {
    if (error instanceof SyntaxError) return null
    throw error
  }
}

const lineEnd = String.raw`[\n\r\x85\u2028\u2029]`
const inputEnd = String.raw`(?=(?:\r\n|${lineEnd})?$)`
const anchors: Readonly<Record<string, string>> = { A: '^', z: '$', Z: inputEnd, b: '\\b', B: '\\B' }
const controls: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r', f: '\f', a: '\x07', e: '\x1b' }
/** Shorthand classes such as `\d`. The uppercase letter denotes the complement. */
const shortClasses: Readonly<Record<string, string>> = {
  d: '0-9',
  w: '\\w',
  s: String.raw`\t-\r\x20`,
  h: String.raw`\t\p{Zs}\u180e`,
  v: String.raw`\n-\r\x85\u2028\u2029`,
}
const posixClasses: ReadonlyMap<string, string> = new Map(
  Object.entries({
    Lower: 'a-z',
    Upper: 'A-Z',
    Alpha: 'a-zA-Z',
    Digit: '0-9',
    Alnum: 'a-zA-Z0-9',
    XDigit: '0-9a-fA-F',
    ASCII: String.raw`\x00-\x7f`,
    Punct: String.raw`\x21-\x2f\x3a-\x40\x5b-\x60\x7b-\x7e`,
    Graph: String.raw`\x21-\x7e`,
    Print: String.raw`\x20-\x7e`,
    Blank: String.raw`\t\x20`,
    Cntrl: String.raw`\x00-\x1f\x7f`,
    Space: String.raw`\t-\r\x20`,
  }),
)

class JavaRegexTranslator {
  #rest: string
  /** The inline flags in force, as letters. */
  #flags = ''
  #groupCount = 0
  #atomicCount = 0
  readonly #groupNumbers = new Map<string, number>()

  constructor(pattern: string) {
    this.#rest = pattern.replaceAll(/\\Q(.*?)(?:\\E|$)|\\./gs, (all, quoted?: string) =>
      quoted === undefined ? all : [...quoted].map(char => `\\x{${hexOf(char)}}`).join(''),
    )
  }

  /** Translates the whole pattern. Throws `SyntaxError` if it is invalid or has no translation. */
  translate(): JavaPattern {
    const source = this.#alternatives()
    if (this.#rest !== '') fail()
    return { source, groupCount: this.#groupCount, groupNumbers: this.#groupNumbers }
  }

  /** Translates up to the end of the enclosing group. */
  #alternatives(): string {
    let source = ''
    for (this.#skipComments(); this.#rest !== '' && !this.#rest.startsWith(')'); this.#skipComments()) {
      const flags = this.#take(/^\(\?([a-z]*)(?:-([a-z]*))?\)/)
      if (flags !== null) this.#setFlags(flags)
      else source += this.#take(/^\|/) === null ? this.#quantified(this.#atom()) : '|'
    }
    return source
  }

  #quantified(atom: string): string {
    this.#skipComments()
    const [, count, mode] = this.#take(/^([?*+]|\{\d+(?:,\d*)?\})([?+]?)/) ?? []
    if (count === undefined) return atom
    // JavaScript's `?` rejects an empty match of its group, so `(.*?)?` would consume a character. Use an alternation
    // instead.
    if (count === '?' && mode !== '+') return mode === '?' ? `(?:|${atom})` : `(?:${atom}|)`
    return mode === '+' ? this.#atomic(`(?:${atom})${count}`) : `(?:${atom})${count}${mode}`
  }

  /**
   * Emulates an atomic group. A lookahead does not backtrack, and the backreference consumes what the lookahead
   * matched.
   */
  #atomic(source: string): string {
    const name = `a${++this.#atomicCount}`
    return `(?:(?=(?<${name}>${source}))\\k<${name}>)`
  }

  #atom(): string {
    if (this.#take(/^\(/)) return this.#group()
    if (this.#take(/^\[/)) return this.#class()
    if (this.#take(/^\./)) return this.#has('s') ? String.raw`[\s\S]` : `[^${lineEnd}]`
    if (this.#take(/^\^/)) return this.#has('m') ? `(?<=^|${lineEnd})` : '^'
    if (this.#take(/^\$/)) return this.#has('m') ? `(?=$|${lineEnd})` : inputEnd
    if (/^[?*+{]/.test(this.#rest)) fail()
    const [, anchor] = this.#take(/^\\([AzZbB])/) ?? []
    if (anchor !== undefined) return anchors[anchor] as string
    const [reference, number, name = ''] = this.#take(/^\\(?:([1-9])|k<(\w+)>)/) ?? []
    // Reject a case-insensitive back reference, because JavaScript can ignore its case only for the whole pattern.
    if (reference !== undefined) return this.#has('i') ? fail() : `\\k<g${number ?? this.#groupNumbers.get(name)}>`
    const named = this.#namedClass()
    if (named !== null) return named
    const char = this.#character()
    return `[${this.#range(char, char)}]`
  }

  #group(): string {
    const outerFlags = this.#flags
    const [, kind] = this.#take(/^\?(<?[=!]|>)/) ?? []
    const flags = kind === undefined ? this.#take(/^\?([a-z]*)(?:-([a-z]*))?:/) : null
    if (flags !== null) this.#setFlags(flags)
    const opening = kind ?? (flags === null ? this.#capture() : ':')
    const source = this.#alternatives()
    if (this.#take(/^\)/) === null) fail()
    this.#flags = outerFlags
    return opening === '>' ? this.#atomic(source) : `(?${opening}${source})`
  }

  #capture(): string {
    const number = ++this.#groupCount
    const [, name] = this.#take(/^\?<([a-zA-Z][a-zA-Z0-9]*)>/) ?? []
    if (name !== undefined) this.#groupNumbers.set(name, number)
    return `<g${number}>`
  }

  /** Translates a character class whose opening bracket has been consumed. */
  #class(): string {
    const negation = this.#take(/^\^/) === null ? '' : '^'
    const operands: string[] = []
    // A `]` in the first position is a literal member.
    let members = this.#member()
    for (this.#skipComments(); this.#take(/^\]/) === null; this.#skipComments()) {
      if (this.#take(/^&&/) === null) members += this.#member()
      else {
        operands.push(`[${members}]`)
        members = ''
      }
    }
    return `[${negation}${[...operands, `[${members}]`].join('&&')}]`
  }

  #member(): string {
    if (this.#take(/^\[/)) return this.#class()
    const named = this.#namedClass()
    if (named !== null) return named
    const first = this.#character()
    return this.#range(first, this.#take(/^-(?![[\]])/) === null ? first : this.#character())
  }

  #namedClass(): string | null {
    const [, letter, short, long] = this.#take(/^\\([dwshv]|p(?=[a-z{]))(?:(?<=p)(?:([a-z])|\{([\w=]+)\}))?/i) ?? []
    if (letter === undefined) return null
    const lower = letter.toLowerCase()
    return `[${letter === lower ? '' : '^'}${shortClasses[lower] ?? this.#property(short ?? long ?? fail())}]`
  }

  #property(name: string): string {
    if (this.#has('i') && /^(?:Lower|Upper)$/.test(name)) return 'a-zA-Z'
    if (this.#has('i') && /^(?:Is)?L[lut]$/.test(name)) return '\\p{LC}'
    const bare = name.replace(/^Is/, '')
    const isScript = bare !== name && !/^(?:[A-Z][a-z]?|Alphabetic|Letter|Lowercase|Uppercase|Punctuation)$/.test(bare)
    return posixClasses.get(name) ?? `\\p{${isScript ? `sc=${bare}` : bare.replace(/^script=/, 'sc=')}}`
  }

  /** Consumes one literal or escaped character. */
  #character(): string {
    const [, ...digits] = this.#take(/^\\(?:x(\p{AHex}{2})|x\{(\p{AHex}{1,5})\}|u(\p{AHex}{4}))/u) ?? []
    const hex = digits.find(each => each !== undefined)
    if (hex !== undefined) return String.fromCodePoint(Number.parseInt(hex, 16))
    const [, octal] = this.#take(/^\\0([0-3][0-7]{2}|[0-7]{1,2})/) ?? []
    if (octal !== undefined) return String.fromCodePoint(Number.parseInt(octal, 8))
    const [, letter] = this.#take(/^\\([a-zA-Z0-9])/) ?? []
    if (letter !== undefined) return controls[letter] ?? fail()
    const [, escaped, plain] = this.#take(/^(?:\\(.)|([^\\]))/su) ?? []
    return escaped ?? plain ?? fail()
  }

  /**
   * Translates a character range into members of a class. Java ignores case only in ASCII, unless the flag `u` is set
   * too.
   */
  #range(first: string, last: string): string {
    let members = `\\u{${hexOf(first)}}-\\u{${hexOf(last)}}`
    if (!this.#has('i')) return members
    const end = Math.min(codeOf(last), this.#has('u') ? 0x1ffff : 0x7f)
    for (let code = codeOf(first); code <= end; code++) {
      const char = String.fromCodePoint(code)
      for (const other of [char.toLowerCase(), char.toUpperCase()]) {
        if (other !== char && [...other].length === 1) members += `\\u{${hexOf(other)}}`
      }
    }
    return members
  }

  #setFlags([, on = '', off = '']: RegExpExecArray): void {
    if (/[^imsux]/.test(on + off)) fail()
    this.#flags = [...this.#flags, ...on].filter(flag => !off.includes(flag)).join('')
  }

  #has(flag: string): boolean {
    return this.#flags.includes(flag)
  }

  #skipComments(): void {
    if (this.#has('x')) this.#take(/^(?:\s|#.*)+/)
  }

  #take(token: RegExp): RegExpExecArray | null {
    const match = token.exec(this.#rest)
    if (match !== null) this.#rest = this.#rest.slice(match[0].length)
    return match
  }
}

const codeOf = (char: string) => char.codePointAt(0) as number
const hexOf = (char: string) => codeOf(char).toString(16)

function fail(): never {
  throw new SyntaxError('not a pattern that can be translated')
}
