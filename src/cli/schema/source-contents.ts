/** Reads everything that `schema import` copies, and records what may be missing from the source's responses. */
import { forEachConcurrently } from '../../base/concurrently.ts'
import { hasContent } from '../../services/registry/request.ts'
import { isObject } from '../client/http-api.ts'
import { Apicurio } from './apicurio.ts'
import type { SourceRegistry } from './source-registry.ts'

export interface SourceVersion {
  readonly subject: string
  readonly version: number
  readonly id: number
  readonly isDeleted: boolean
  readonly references?: readonly { readonly subject: string; readonly version: number }[] | null
  readonly metadata?: unknown
}

export interface SourceContents {
  readonly versions: SourceVersion[]
  /** Compatibility levels by subject; null if inherited. The registry's own level has the empty name. */
  readonly levels: Map<string, unknown>
  /** What cannot be imported, with the reason. */
  readonly gaps: Map<string, string>
  readonly isApicurio: boolean
}

/** Settings that cannot be imported. They are reported because they change how clients write and read records. */
const unsupportedSettings = ['alias', 'compatibilityGroup', 'defaultRuleSet', 'overrideRuleSet']
/** The lengths at which Apicurio silently truncates its lists. The limit on subjects can be raised. */
const cuts = { subjects: 1000, versions: 500 }

export const nameOf = ({ subject, version }: Pick<SourceVersion, 'subject' | 'version'>) =>
  `version ${version} of ${subject}`
export const levelNameOf = (subject: string) => `the compatibility level of ${subject || 'the registry'}`

export async function readContents(source: SourceRegistry): Promise<SourceContents> {
  const gaps = new Map<string, string>()
  const { items: listed, ignoresOffset } = await source.list<string>('/subjects?deleted=true')
  const apicurio = await Apicurio.at(source, listed, gaps)
  if (apicurio === null && ignoresOffset && listed.length % cuts.subjects === 0)
    gaps.set(
      `any subject after the first ${listed.length}`,
      'The list looks cut, and has no next page. Raise the limit at the source. If it has just that many, register one more there.',
    )
  const contents: SourceContents = { versions: [], levels: new Map(), gaps, isApicurio: apicurio !== null }
  await readSettings(source, apicurio, '', contents)
  await forEachConcurrently(4, [...new Set([...listed, ...(apicurio?.subjects ?? [])])], async subject => {
    await readSettings(source, apicurio, subject, contents)
    await readVersions(source, subject, contents)
  })
  return contents
}

async function readSettings(
  source: SourceRegistry,
  apicurio: Apicurio | null,
  subject: string,
  { levels, gaps }: SourceContents,
) {
  const path = subject === '' ? '/config' : `/config/${encodeURIComponent(subject)}`
  const config = fieldsOf(await source.get(path, true))
  for (const name of unsupportedSettings.filter(one => hasContent(config[one])))
    gaps.set(`the setting ${name} of ${subject || 'the registry'}`, 'It is not supported.')
  let level: unknown = config['compatibilityLevel'] || null
  if (subject === '') level ??= undefined
  else if (apicurio !== null) level = await apicurio.levelOf(subject, level)
  // An Apicurio that was not recognized says NONE for a subject that inherits.
  else if (level === 'NONE') level = fieldsOf(await source.get(`${path}?defaultToGlobal=true`))['compatibilityLevel']
  if (level === undefined) gaps.set(levelNameOf(subject), 'The source does not say which applies.')
  else levels.set(subject, level)
}

async function readVersions(source: SourceRegistry, subject: string, { versions, gaps }: SourceContents) {
  const base = `/subjects/${encodeURIComponent(subject)}/versions`
  // In this order, a version that is registered meanwhile is not taken for a deleted one.
  const { items: all } = await source.list<number>(`${base}?deleted=true`)
  const live = new Set((await source.list<number>(base, true)).items)
  if (all.length === cuts.versions) {
    const last = Math.max(...all)
    const { version } = fieldsOf(await source.get(`${base}/latest`, true))
    if (Number(version) > last)
      gaps.set(`any version of ${subject} after ${last}`, `The source's list ends there, and its latest is ${version}.`)
  }
  for (const version of all) {
    const path = `${base}/${version}?deleted=true`
    const found = await source.get(path, true)
    if (found === null) gaps.set(nameOf({ subject, version }), 'The source lists it, and does not return it.')
    else if (!isObject(found) || !Number.isInteger(found['id'])) throw source.unexpected(path)
    else versions.push({ ...found, id: found['id'] as number, subject, version, isDeleted: !live.has(version) })
  }
}

const fieldsOf = (body: unknown) => (isObject(body) ? body : {})
