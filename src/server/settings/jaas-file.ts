/**
 * The JAAS file that KAFKA_OPTS names in the container image, as Kafka's compose files do. Earlier releases ignored it,
 * and a first user changes who may do what. So its users count only in a cluster that began with them
 * (`auth/users.ts`), and nothing in the file prevents the start of any other.
 */
import { randomBytes } from 'node:crypto'
import { decodeText, unreadable } from '../../base/text-file.ts'
import type { FirstUser } from './first-user.ts'
import { type Findings, type GivenSetting, withoutQuotes } from './given-setting.ts'
import { type GivenJaas, jaasConfig, readJaasUsers } from './jaas-users.ts'

export interface JaasFile {
  readonly path: string
  /** The users of the file, and those of `sasl.jaas.config`. Empty if the file is unusable. */
  readonly users: readonly FirstUser[]
  /** Why the file is unusable. */
  readonly problem?: string
  /** To be logged if the users count. */
  readonly warnings: readonly string[]
}

/** As in Java, the last of several values counts, and it may begin with a second `=` or with `file:`. */
export function jaasPathIn(options = ''): string | undefined {
  const found = [...options.matchAll(/-Djava\.security\.auth\.login\.config==?["']?(?:file:(?:\/\/)?)?([^\s"']+)/g)]
  return found.at(-1)?.[1]
}

/** `options` is KAFKA_OPTS. Returns null if it names no file. Adds a warning if the file gives no users. */
export function readJaasFile(
  options: string,
  readFile: (path: string) => Uint8Array,
  given: GivenJaas,
  { warnings }: Findings,
): JaasFile | null {
  const path = jaasPathIn(options)
  if (path === undefined) return null
  const unusable = (why: string) => {
    warnings.push(
      `no users are read from the JAAS file ${path}: ${why}; a new cluster takes them only while it has no topics`,
    )
    return { path, users: [], problem: why, warnings: [] }
  }
  let text: string
  try {
    text = decodeText(readFile(path))
  } catch (error) {
    return unusable(`it cannot be read (${(error as Error).message})`)
  }
  const unguessable = randomBytes(32).toString('hex')
  const expand = (value: string) => expanded(value, options) ?? unguessable
  const sections = serverSections(text, path).map(section => ({ ...section, expand }))
  if (sections.length === 0) return unusable('it has no section KafkaServer { … };')
  if (sections.some(section => section.text.includes(unreadable))) return unusable('it is not saved as UTF-8')
  if (sections.some(section => /\{\s*$/m.test(section.text))) return unusable('a section does not end with };')
  const own: Findings = { errors: [], warnings: [] }
  const { users } = readJaasUsers({ ...given, settings: [...sections, ...given.settings] }, own)
  if (own.errors.length > 0) return unusable(own.errors.join(' '))
  if (users.length === 0) return unusable('it lists no users for a listener with SASL')
  const locked = users.flatMap(({ name, password }) => (password === unguessable ? name : []))
  if (locked.length > 0)
    own.warnings.push(
      `no password works for ${locked.join(', ')}: a property in the JAAS file ${path} has no value; add -DNAME=VALUE to KAFKA_OPTS`,
    )
  return { path, users, warnings: own.warnings }
}

/**
 * Replaces each `${NAME}` by the value of `-DNAME=VALUE`, as Java does. Kafka's script splits the options at white space
 * and keeps their quotes. Returns null where Java would fail: for an undefined property, or an empty result.
 */
function expanded(value: string, options: string): string | null {
  const properties = new Map([['/', '/']])
  for (const [, name = '', text = ''] of withoutQuotes(options).matchAll(/(?<!\S)-D([^\s=]+)=?(\S*)/g))
    properties.set(name, text)
  let isComplete = true
  const result = value.replaceAll(/\$\{\{.*?(?:\}\}|$)|\$\{(.*?)\}/gs, (whole, name: string | undefined) => {
    if (name === undefined) return whole
    isComplete &&= properties.has(name)
    return properties.get(name) ?? ''
  })
  return isComplete && (result !== '' || value === '') ? result : null
}

const comment = String.raw`/\*[^]*?\*/|//.*(?![^\r\n])`
const quoted = String.raw`"(?:[^"\\]|\\.)*"`
/** The rest of a placeholder after its `$`. Its brace does not end the section. */
const braced = String.raw`\{[\w.-]+\}`
/** Java refuses a file with `#` at the start of a word. Its author means a comment. */
const hashCommentOrOther = new RegExp(String.raw`${comment}|${quoted}|'[^'\r\n]*'|(?<![^\s;"'{}])#.*`, 'g')
const commentOrSection = new RegExp(
  String.raw`${comment}|([\w.-]+)"?\s*\{((?:${quoted}|${comment}|/(?![/*])|\$${braced}|\$(?!${braced})|[^}"/$])*)\}`,
  'g',
)

/** The sections `KafkaServer` and `LISTENER.KafkaServer`, as the configs that they stand for. */
function serverSections(text: string, path: string): GivenSetting[] {
  const active = text.replaceAll(hashCommentOrOther, found => (found.startsWith('#') ? '' : found))
  return [...active.matchAll(commentOrSection)].flatMap(([, section = '', modules = '']) => {
    const [isOfServer, listener] = /^(?:(.+)\.)?KafkaServer$/.exec(section) ?? []
    if (isOfServer === undefined) return []
    const name = listener === undefined ? jaasConfig : `listener.name.${listener.toLowerCase()}.plain.${jaasConfig}`
    return { name, text: modules, place: `${section} in ${path}`, isKafkas: true }
  })
}
