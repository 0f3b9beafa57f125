/**
 * Asks Apicurio Registry's own API for what its Confluent API hides. The Confluent API truncates the list of subjects,
 * shows only the default group, and reports a level (usually NONE) even for a subject that inherits another.
 */
import { exitCodes } from '../../base/errors.ts'
import { isObject } from '../client/http-api.ts'
import { CliError } from '../terminal/failure.ts'
import type { SourceRegistry } from './source-registry.ts'

interface Artifact {
  readonly group: string
  readonly id: string
  readonly type: unknown
}

type Release = 2 | 3

const schemaTypes: readonly unknown[] = ['AVRO', 'PROTOBUF', 'JSON']
const rule = 'COMPATIBILITY'
/** The path of Apicurio's own API, relative to `/apis/ccompat/v7`. */
const apiOf = (release: Release) => `/../../registry/v${release}`

export class Apicurio {
  readonly #source: SourceRegistry
  readonly #bySubject = new Map<string, Artifact>()
  #release: Release = 3

  /**
   * Loads the source's artifacts, or returns null if it is not Apicurio. `listed` has the subjects from the Confluent
   * API. What cannot be imported is added to `gaps`.
   */
  static async at(
    source: SourceRegistry,
    listed: readonly string[],
    gaps: Map<string, string>,
  ): Promise<Apicurio | null> {
    const hasOwnPath = /\/ccompat\/v\d+$/.test(source.url)
    if (!hasOwnPath && !(listed.length > 0 && (await hasGroups(source)))) return null
    const apicurio = new Apicurio(source)
    // Release 3 also serves the API of release 2, but applies rules differently.
    const artifacts = hasOwnPath ? ((await apicurio.#artifacts(3)) ?? (await apicurio.#artifacts(2))) : null
    if (artifacts === null)
      gaps.set(
        'any subject that Apicurio does not list',
        'Only its own API shows all. Give --from a URL that ends in /apis/ccompat/v7, where this user may also read /apis/registry.',
      )
    const schemas = artifacts?.filter(({ type }) => schemaTypes.includes(type)) ?? []
    const bySubject = apicurio.#bySubject
    for (const one of schemas) if (one.group === 'default') bySubject.set(one.id, one)
    for (const one of schemas.filter(({ group }) => group !== 'default')) {
      const subject = listed.find(name => isNameOf(one, name) && !bySubject.has(name))
      if (subject !== undefined) bySubject.set(subject, one)
      else gaps.set(`artifact ${one.id} of group ${one.group}`, 'Apicurio does not list it as a subject.')
    }
    return apicurio
  }

  constructor(source: SourceRegistry) {
    this.#source = source
  }

  get subjects(): Iterable<string> {
    return this.#bySubject.keys()
  }

  /**
   * The subject's compatibility level: null if it inherits the registry's, and undefined if it is unknown. `reported`
   * is the level from the Confluent API.
   */
  async levelOf(subject: string, reported: unknown): Promise<unknown> {
    const artifact = this.#bySubject.get(subject)
    if (artifact === undefined) return reported === 'NONE' ? undefined : reported
    const source = this.#source
    const group = `${apiOf(this.#release)}/groups/${encodeURIComponent(artifact.group)}`
    const { items: own } = await source.list(`${group}/artifacts/${encodeURIComponent(artifact.id)}/rules`)
    if (own.includes(rule)) return reported
    // In release 2, a rule of any kind replaces all global rules.
    if (this.#release === 2) return own.length > 0 ? 'NONE' : null
    if (artifact.group === 'default' || !(await source.list(`${group}/rules`)).items.includes(rule)) return null
    const ofGroup = await source.get(`${group}/rules/${rule}`)
    return isObject(ofGroup) ? ofGroup['config'] : undefined
  }

  /** Null if the API of this release is not served. */
  async #artifacts(release: Release): Promise<Artifact[] | null> {
    const all = new Map<string, Artifact>()
    for (;;) {
      const { size } = all
      const path = `${apiOf(release)}/search/artifacts?orderby=createdOn&order=asc&limit=100000&offset=${size}`
      const page = await this.#source.get(path).catch(error => {
        if (size > 0 || !(error instanceof CliError) || error.exitCode === exitCodes.unreachable) throw error
      })
      if (!isObject(page) || !Array.isArray(page['artifacts'])) return null
      for (const { groupId, artifactId, id = artifactId, artifactType, type = artifactType } of page['artifacts'])
        all.set(JSON.stringify([groupId, id]), { group: groupId ?? 'default', id, type })
      this.#release = release
      if (all.size >= Number(page['count'])) return [...all.values()]
      if (all.size === size) throw this.#source.unexpected(path)
    }
  }
}

/** Recognizes Apicurio behind a proxy that changes paths. Other registries ignore this header. */
async function hasGroups(source: SourceRegistry): Promise<boolean> {
  const subjects = await source.get('/subjects?deleted=true', false, { 'x-registry-groupid': 'tidelog-no-such-group' })
  return Array.isArray(subjects) && subjects.length === 0
}

/** Whether the subject is the artifact's group and id, joined by a separator that Apicurio's operator can choose. */
const isNameOf = ({ group, id }: Artifact, subject: string) =>
  subject.startsWith(group) && subject.endsWith(id) && /^[^a-z\d]+$/i.test(subject.slice(group.length, -id.length))
