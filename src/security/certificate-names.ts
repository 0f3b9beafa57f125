/**
 * Maps a client certificate to a principal: `User:` followed by the subject (`CN=alice,OU=team,O=example`), or by the
 * result of `ssl.principal.mapping.rules`. The first matching rule applies: `RULE:^CN=(.*?),.*$/$1/L,DEFAULT`.
 *
 * Earlier releases formatted some subjects differently from Kafka, and read the rules as JavaScript regular
 * expressions. Operators have written ACLs for the resulting names. So each rule is applied in both ways, and a client
 * may have two names.
 */
import { type JavaPattern, translateJavaPattern } from './java-pattern.ts'
import { type Identity, principalOf } from './principal.ts'

export interface Subject {
  /** The subject as Java's `X500Principal.getName()` formats it, which Kafka uses. */
  readonly java: string
  /** The subject as OpenSSL formats it, which earlier releases used. */
  readonly openssl: string
}

/** Returns null if no mapping rule matches. The client is then rejected. */
export type NameMapping = (subject: Subject) => Identity | null

/** Returns null if the subject does not match. */
type Rewrite = (subject: string) => string | null
type Rule = Readonly<Record<keyof Subject, Rewrite>>

const ruleSyntax = /^(?:DEFAULT|RULE:((?:\\.|[^\\/])*)\/((?:\\.|[^\\/])*)\/([LU]?))\s*(?:,[,\s]*|$)/
const unchanged: Rewrite = subject => subject

/** Parses Kafka's `ssl.principal.mapping.rules`. For invalid rules, returns the problem as the end of a sentence. */
export function parseMappingRules(text: string): NameMapping | string {
  const rules: Rule[] = []
  let rest = text.trim() === '' ? 'DEFAULT' : text.trim()
  while (rest !== '') {
    const match = ruleSyntax.exec(rest)
    if (match === null)
      return `has '${rest.slice(0, 100)}', which must have the form RULE:PATTERN/REPLACEMENT/[LU] or DEFAULT`
    const [all, pattern, replacement = '', letters = ''] = match
    rest = rest.slice(all.length)
    const rule = pattern === undefined ? { java: unchanged, openssl: unchanged } : ruleOf(pattern, replacement, letters)
    if (rule === null) return `has the pattern '${pattern}', which is not a supported regular expression`
    rules.push(rule)
  }
  return subject => identityOf(rules, subject)
}

function identityOf(rules: readonly Rule[], subject: Subject): Identity | null {
  const java = firstMatch(rules, 'java', subject)
  const openssl = firstMatch(rules, 'openssl', subject)
  // Of the Java and OpenSSL forms of the subject, the one that matches the earlier mapping rule gives the principal,
  // and the other gives the alias. Earlier releases used the whole subject if no rule matched.
  const [name, other] =
    java.index <= openssl.index ? [java.name, openssl.name ?? subject.openssl] : [openssl.name, java.name]
  if (name === null) return null
  return { principal: principalOf(name), ...(other !== null && other !== name && { alias: principalOf(other) }) }
}

function firstMatch(rules: readonly Rule[], spelling: keyof Subject, subject: Subject) {
  for (const [index, rule] of rules.entries()) {
    const name = rule[spelling](subject[spelling])
    if (name !== null) return { index, name }
  }
  return { index: rules.length, name: null }
}

/**
 * Compiles one mapping rule. A pattern that is valid only as a Java or only as a JavaScript regex is applied that way
 * to both forms of the subject.
 */
function ruleOf(pattern: string, replacement: string, letters: string): Rule | null {
  const translated = translateJavaPattern(pattern)
  const inJava = translated === null ? null : rewriteAsKafka(translated, replacement)
  const openssl = rewriteAsEarlierReleases(pattern, replacement) ?? inJava
  if (openssl === null) return null
  const withCase = (rewrite: Rewrite) => (subject: string) => {
    const name = rewrite(subject)
    return (letters === 'L' ? name?.toLowerCase() : letters === 'U' ? name?.toUpperCase() : name) ?? null
  }
  return { java: withCase(inJava ?? openssl), openssl: withCase(openssl) }
}

/** Kafka requires that the whole subject matches, and then replaces every match within it. */
function rewriteAsKafka(pattern: JavaPattern, replacement: string): Rewrite {
  const whole = new RegExp(`^(?:${pattern.source})$`, 'v')
  const each = new RegExp(pattern.source, 'gv')
  const template = replacementOf(pattern, replacement)
  return subject => (whole.test(subject) ? subject.replaceAll(each, template) : null)
}

/**
 * Translates a Java replacement string into JavaScript's syntax. A `$` reference takes the most digits that still name
 * an existing group. A reference to no group is plain text.
 */
function replacementOf({ groupCount, groupNumbers }: JavaPattern, replacement: string): string {
  const plain = (text: string) => text.replaceAll('$', () => '$$')
  const group = (number: number) => (number === 0 ? '$&' : `$<g${number}>`)
  const parts = /\\(.)|\$\{(\w+)\}|\$(\d+)|\$/g
  return replacement.replaceAll(parts, (all, escaped?: string, name?: string, digits = '') => {
    const named = groupNumbers.get(name ?? '')
    if (named !== undefined) return group(named)
    for (let length = digits.length; length > 0; length--) {
      const number = Number(digits.slice(0, length))
      if (number <= groupCount) return group(number) + digits.slice(length)
    }
    return plain(escaped ?? all)
  })
}

function rewriteAsEarlierReleases(pattern: string, replacement: string): Rewrite | null {
  let whole: RegExp
  try {
    whole = new RegExp(`^(?:${pattern.replaceAll('\\/', '/')})$`, 'u')
  } catch {
    return null
  }
  return subject => {
    const found = whole.exec(subject)
    if (found === null) return null
    return replacement.replaceAll(/\\(.)|\$(\d)/g, (_, plain, group) => plain ?? found[Number(group)] ?? '')
  }
}
