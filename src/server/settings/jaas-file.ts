/**
 * The JAAS file that KAFKA_OPTS names in the container image, as Kafka's compose files do. Earlier releases ignored it,
 * and a first user changes who may do what. So its users count only in a cluster that began with them
 * (`auth/users.ts`), and nothing in the file prevents a start.
 */
import { decodeText, unreadable } from '../../base/text-file.ts'
import type { FirstUser } from './first-user.ts'
import type { Findings, GivenSetting } from './given-setting.ts'
import { type GivenJaas, jaasConfig, readJaasUsers } from './jaas-users.ts'

export interface JaasFile {
  readonly path: string
  /** The users of the file, and those of `sasl.jaas.config`. Empty if the file is unusable. */
  readonly users: readonly FirstUser[]
  /** To be logged if the users count. */
  readonly warnings: readonly string[]
}

/** As in Java, the last of several values counts, and it may begin with a second `=` or with `file:`. */
export function jaasPathIn(options = ''): string | undefined {
  const found = [...options.matchAll(/-Djava\.security\.auth\.login\.config==?["']?(?:file:(?:\/\/)?)?([^\s"']+)/g)]
  return found.at(-1)?.[1]
}

/** Adds a warning if the file gives no users. */
export function readJaasFile(
  path: string,
  readFile: (path: string) => Uint8Array,
  given: GivenJaas,
  { warnings }: Findings,
): JaasFile {
  const unusable = (why: string) => {
    warnings.push(
      `no users are read from the JAAS file ${path}: ${why}; a new cluster takes them only while it has no topics`,
    )
    return { path, users: [], warnings: [] }
  }
  let text: string
  try {
    text = decodeText(readFile(path))
  } catch (error) {
    return unusable(`it cannot be read (${(error as Error).message})`)
  }
  const sections = serverSections(text, path)
  if (sections.length === 0) return unusable('it has no section KafkaServer { … };')
  if (sections.some(section => section.text.includes(unreadable))) return unusable('it is not saved as UTF-8')
  if (sections.some(section => /\{\s*$/m.test(section.text))) return unusable('a section does not end with };')
  const own: Findings = { errors: [], warnings: [] }
  const { users } = readJaasUsers({ ...given, settings: [...sections, ...given.settings] }, own)
  if (own.errors.length > 0) return unusable(own.errors.join(' '))
  if (users.length === 0) return unusable('it lists no users for a listener with SASL')
  return { path, users, warnings: own.warnings }
}

const comment = String.raw`/\*[^]*?\*/|//.*(?![^\r\n])`
const commentOrSection = new RegExp(
  String.raw`${comment}|([\w.-]+)"?\s*\{((?:"(?:[^"\\]|\\.)*"|${comment}|/(?![/*])|[^}"/])*)\}`,
  'g',
)

/** The sections `KafkaServer` and `LISTENER.KafkaServer`, as the configs that they stand for. */
function serverSections(text: string, path: string): GivenSetting[] {
  return [...text.matchAll(commentOrSection)].flatMap(([, section = '', modules = '']) => {
    const [isOfServer, listener] = /^(?:(.+)\.)?KafkaServer$/.exec(section) ?? []
    if (isOfServer === undefined) return []
    const name = listener === undefined ? jaasConfig : `listener.name.${listener.toLowerCase()}.plain.${jaasConfig}`
    return { name, text: modules, place: `${section} in ${path}`, isKafkas: true }
  })
}
