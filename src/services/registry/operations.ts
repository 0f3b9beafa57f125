/**
 * The REST API of Confluent's Schema Registry as a table of operations, by method and path. The HTTP port serves it,
 * and the command line reaches it over the Kafka port (`services/registry/handler.ts`).
 */

import type { Operation as Permission } from '../../broker/access/api-permissions.ts'
import { guidOf } from '../../cluster/schemas/guids.ts'
import { defaults, type SubjectVersion } from '../../cluster/schemas/types.ts'
import { type SchemaKey, schemaTypes } from '../../io/schemas.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { Candidate } from './candidate.ts'
import { configure, deleteVersions, importVersion, register, requireMode, reserveIds } from './changes.ts'
import { RegistryError, registryErrors } from './errors.ts'
import { collected, inTurns, isList, type List, paged } from './lists.ts'
import {
  choiceIn,
  type Fields,
  fieldsIn,
  guidIn,
  isSet,
  levels,
  modes,
  numberIn,
  refuseUnsupported,
  schemaIn,
  subjectIn,
  textIn,
  versionIn,
} from './request.ts'
import type { SubjectDetail, SubjectSummary } from './summary.ts'
import { RegistryView, type Setting } from './view.ts'

/** `given` has the parameters of the path and of the query. */
type Operation = (view: RegistryView, given: Fields, body: Fields) => Promise<unknown>
type SubjectOperation = (view: RegistryView, subject: string, given: Fields, body: Fields) => Promise<unknown>

export type RegistryResponse = { readonly result: unknown } | { readonly code: number; readonly message: string }

/** `send` turns a list into the result, and may go on reading it afterwards. */
export async function serveRegistry(
  gateway: Gateway,
  key: string,
  given: unknown,
  body: unknown = {},
  send: (list: List) => Promise<unknown> = collected,
): Promise<RegistryResponse> {
  const done = await gateway.withContext('registry', async context => {
    try {
      if (!Object.hasOwn(operations, key)) throw new RegistryError('unknownPath', 'The registry has no such operation.')
      const operation: Operation = operations[key as OperationKey]
      const view = new RegistryView(context, gateway.schemaWork)
      const made = await operation(view, fieldsIn(given, 'The parameters'), fieldsIn(body, 'The body'))
      const result = isList(made) ? await send(inTurns(made, view.turns)) : made
      view.isStreaming = true
      return { error: 'NONE', response: { result } } as const
    } catch (error) {
      if (!(error instanceof RegistryError)) throw error
      return { error: 'NONE', response: { code: error.code, message: error.message } } as const
    }
  })
  if (done.error === 'NONE') return done.response
  return {
    code: registryErrors[done.error === 'UNKNOWN_SERVER_ERROR' ? 'failed' : 'unavailable'],
    message: done.message,
  }
}

/** An operation on the current state of a subject, for a caller who has the permission on its topic. */
const onSubject =
  (permission: Permission, run: SubjectOperation): Operation =>
  async (view, given, body) => {
    const subject = subjectIn(given['subject'])
    await view.catchUp()
    view.require(permission, subject)
    const result = await run(view, subject, given, body)
    await view.whenDurable(view.stored.subject(subject).revision)
    return result
  }

const onRegistry =
  (run: SubjectOperation): Operation =>
  async (view, given, body) => {
    await view.catchUp()
    const result = await run(view, defaults, given, body)
    await view.whenDurable(view.stored.revision)
    return result
  }

const settings = {
  level: {
    read: 'compatibilityLevel',
    written: 'compatibility',
    choices: levels,
    invalid: 'invalidLevel',
    unset: 'noLevel',
  },
  mode: { read: 'mode', written: 'mode', choices: modes, invalid: 'invalidMode', unset: 'noMode' },
} as const

export const restOperations = {
  'GET /contexts': async () => ['.'],
  'GET /schemas': onRegistry(listSchemas),
  'GET /schemas/types': async () => schemaTypes,
  'GET /schemas/ids/:id': readSchema,
  'GET /schemas/ids/:id/schema': async (view, given) => (await readSchema(view, given)).schema,
  'GET /schemas/ids/:id/subjects': onRegistry(async (view, _, given) =>
    paged([...new Set((await usesOf(view, given)).map(({ subject }) => subject))], given),
  ),
  'GET /schemas/ids/:id/versions': onRegistry(async (view, _, given) => paged(await usesOf(view, given), given)),
  'GET /schemas/guids/:guid': async (view, { guid, format }) =>
    view.described(await view.schemaById(guidIn(guid, 'unknownSchema')), textIn(format)),
  'GET /schemas/guids/:guid/ids': onRegistry(async (view, _, given) => {
    const guid = guidIn(given['guid'], 'unknownSchema')
    await view.prepare([guid])
    return paged(view.readableIds(guid), given, id => ({ context: '.', id }))
  }),

  'GET /subjects': onRegistry(listSubjects),
  'POST /subjects/:subject': onSubject('DESCRIBE', findVersion),
  'DELETE /subjects/:subject': onSubject('DELETE', (view, subject, { permanent }) =>
    deleteVersions(view, subject, null, isSet(permanent)),
  ),
  'GET /subjects/:subject/versions': onSubject('DESCRIBE', listVersions),
  'POST /subjects/:subject/versions': onSubject('WRITE', addVersion),
  'GET /subjects/:subject/versions/:version': readVersion,
  'GET /subjects/:subject/versions/:version/schema': async (view, given) => (await readVersion(view, given)).schema,
  'GET /subjects/:subject/versions/:version/referencedby': onSubject('DESCRIBE', listReferrers),
  'DELETE /subjects/:subject/versions/:version': onSubject('DELETE', async (view, subject, { version, permanent }) =>
    (await deleteVersions(view, subject, versionIn(version), isSet(permanent))).at(0),
  ),

  'POST /compatibility/subjects/:subject/versions': onSubject('DESCRIBE', checkCompatibility),
  'POST /compatibility/subjects/:subject/versions/:version': onSubject('DESCRIBE', checkCompatibility),

  'GET /config': onRegistry(readSetting('level')),
  'PUT /config': onRegistry(putSetting('level')),
  'DELETE /config': onRegistry(deleteSetting('level')),
  'GET /config/:subject': onSubject('DESCRIBE', readSetting('level')),
  'PUT /config/:subject': withSubject(putSetting('level')),
  'DELETE /config/:subject': withSubject(deleteSetting('level')),
  'GET /mode': onRegistry(readSetting('mode')),
  'PUT /mode': onRegistry(putSetting('mode')),
  'GET /mode/:subject': onSubject('DESCRIBE', readSetting('mode')),
  'PUT /mode/:subject': withSubject(putSetting('mode')),
  'DELETE /mode/:subject': withSubject(deleteSetting('mode')),
} satisfies Record<string, Operation>

/** The REST API, and what the command line and the console need besides. */
const operations = {
  ...restOperations,
  /** One line for each subject, without the texts. */
  summaries: onRegistry(async (view, _, { subjectPrefix, after, limit, id }) => {
    const hasId = (subject: string) => id === undefined || view.versions(subject, true).some(one => one.id === id)
    const subjects = await view.subjects(textIn(subjectPrefix), subject => subject > textIn(after) && hasId(subject))
    const all = subjects.values().flatMap((subject): SubjectSummary[] => {
      const versions = view.versions(subject)
      const latest = versions.at(-1)
      if (latest === undefined) return []
      const { type } = view.schemaOf(latest)
      const { id, version } = latest
      return [{ subject, type, id, version, versions: versions.length, compatibility: view.setting('level', subject) }]
    })
    return paged(all, { limit }, one => view.whenDurable(view.stored.subject(one.subject).revision).then(() => one))
  }),
  detail: onSubject('DESCRIBE', async (view, subject, { version = -1 }): Promise<SubjectDetail> => {
    const {
      schemaType: type = 'AVRO',
      references = [],
      ...rest
    } = await describeVersion(view, subject, view.version(subject, versionIn(version)), {})
    const versions = view.versions(subject).map(one => one.version)
    return { ...rest, type, references, versions, compatibility: view.setting('level', subject) }
  }),
  add: onSubject('WRITE', (view, subject, _, body) => register(view, subject, schemaIn(body))),
  check: onSubject('DESCRIBE', async (view, subject, _, body) => ({
    ...(await checkCompatibility(view, subject, { verbose: true }, body)),
    isFirst: view.versions(subject).length === 0,
  })),
  /** Of these ids and GUIDs, those that the caller may read. */
  readable: async (view, { ids }) => {
    const all: SchemaKey[] = Array.isArray(ids) ? ids : []
    await view.prepare(all)
    if (!all.every(id => view.isReadable(id))) await view.catchUp()
    return all.filter(id => view.isReadable(id))
  },
  source: async (view, given) => {
    const key = typeof given['id'] === 'string' ? guidIn(given['id']) : idIn(given)
    await view.schemaById(key)
    return view.known(key)
  },
  capacity: onRegistry(async (view, _, { versions }): Promise<Capacity> => {
    view.requireOperator()
    const { stored, limits } = view
    const has = (Array.isArray(versions) ? versions : []).map(one => {
      const { id, subject } = fieldsIn(one, 'A version')
      const version = stored.subject(textIn(subject)).versions.some(own => own.id === Number(id))
      return { schema: stored.schemas.has(Number(id)), version }
    })
    return { ...limits, bytes: stored.bytes, versions: stored.versionCount, has }
  }),
  reserve: onRegistry(async (view, _, { highestId }) => {
    view.requireOperator()
    await reserveIds(view, numberIn(highestId, 'highestId', 0))
    return null
  }),
  /** Needs no mode, so an interrupted import leaves none behind. */
  import: onSubject('WRITE', (view, subject, { isDeleted, reusesId }, body) => {
    view.requireOperator()
    return importVersion(view, subject, schemaIn(body), {
      id: numberIn(body['id'], 'id', 1),
      version: numberIn(body['version'], 'version', 1),
      guid: guidIn(body['guid']),
      isDeleted: isSet(isDeleted),
      reusesId: isSet(reusesId),
      mayRenumber: true,
    })
  }),
} satisfies Record<string, Operation>

/** How full the registry is, and for each version that was asked about, whether it or its schema is here. */
export interface Capacity extends Readonly<Record<'bytes' | 'bytesMax' | 'versions' | 'versionsMax', number>> {
  readonly has: readonly { readonly schema: boolean; readonly version: boolean }[]
}

export type OperationKey = keyof typeof operations

const idIn = ({ id }: Fields) => numberIn(id, 'A schema id', 0, 'unknownSchema')
/** `:*:` stands for all contexts. */
const prefixIn = ({ subjectPrefix }: Fields) => textIn(subjectPrefix).replace(/^:[.*]:/, '')

async function readSchema(view: RegistryView, given: Fields) {
  return view.described(await view.schemaById(idIn(given)), textIn(given['format']))
}

async function usesOf(view: RegistryView, given: Fields) {
  const id = idIn(given)
  await view.schemaById(id)
  const subjects = [...new Set(view.stored.subjectsOf(id))].filter(subject => view.may('DESCRIBE', subject)).sort()
  return subjects
    .values()
    .flatMap(subject =>
      view
        .versions(subject, isSet(given['deleted']))
        .flatMap(one => (one.id === id ? { subject, version: one.version } : [])),
    )
}

async function listSchemas(view: RegistryView, _: string, given: Fields) {
  const all = (await view.subjects(prefixIn(given))).values().flatMap(subject => {
    const versions = view.versions(subject, isSet(given['deleted'])).slice(isSet(given['latestOnly']) ? -1 : 0)
    return versions.values().map(({ id, version }) => ({ subject, version, id }))
  })
  // Schemas are deleted and added while the list is sent.
  const present = all.filter(({ id }) => view.stored.schemas.has(id))
  return paged(present, given, async one => {
    const described = await view.described(view.schemaOf(one))
    await view.whenDurable(view.stored.subject(one.subject).revision)
    return { ...one, ...described }
  })
}

async function listSubjects(view: RegistryView, _: string, given: Fields) {
  const has = (subject: string, withDeleted: boolean) => view.versions(subject, withDeleted).length > 0
  const isListed = (subject: string) =>
    isSet(given['deletedOnly']) ? has(subject, true) && !has(subject, false) : has(subject, isSet(given['deleted']))
  return paged(await view.subjects(prefixIn(given), isListed), given)
}

async function listVersions(view: RegistryView, subject: string, given: Fields) {
  const isDeletedOnly = isSet(given['deletedOnly'])
  const all = view.requireVersions(subject, isDeletedOnly || isSet(given['deleted']))
  return paged(
    all.flatMap(one => (one.isDeleted || !isDeletedOnly ? one.version : [])),
    given,
  )
}

async function readVersion(view: RegistryView, given: Fields) {
  const subject = subjectIn(given['subject'])
  const version = versionIn(given['version'])
  const withDeleted = isSet(given['deleted'])
  // Consumers resolve references by version number. Like a known id, that works without a controller.
  const isKnown = view.versions(subject, withDeleted).some(one => one.version === version)
  const isCurrent = await view.context.deps.storage.catchUp()
  if (!isCurrent && !(isKnown && view.may('DESCRIBE', subject))) await view.catchUp()
  view.require('DESCRIBE', subject)
  const described = await describeVersion(view, subject, view.version(subject, version, withDeleted), given)
  await view.whenDurable(view.stored.subject(subject).revision)
  return described
}

async function describeVersion(
  view: RegistryView,
  subject: string,
  one: Omit<SubjectVersion, 'isDeleted'>,
  given: Fields,
) {
  const { id, version } = one
  return { subject, version, id, ...(await readSchema(view, { id, format: given['format'] })) }
}

async function findVersion(view: RegistryView, subject: string, given: Fields, body: Fields) {
  const versions = view.requireVersions(subject, isSet(given['deleted']))
  const candidate = new Candidate(view, schemaIn(body, given), true)
  const found = await candidate.lookup(versions)
  if (found !== undefined) return describeVersion(view, subject, found, given)
  await candidate.parsed()
  const other = await candidate.findRenumbered(versions)
  const hint = other
    ? ` Version ${other.version} differs only in the message indexes after a map field. Let this client register its own form once, or declare nested messages before map fields.`
    : ''
  throw new RegistryError('unknownSchema', `Schema not found in subject '${subject}'.${hint}`)
}

async function addVersion(view: RegistryView, subject: string, given: Fields, body: Fields) {
  const schema = schemaIn(body, given)
  const withGuid = async (id: number) => ({
    id,
    guid: guidOf(view.stored.schemas.get(id) ?? (await view.schemaById(id))),
  })
  // Clients send 0 or -1 for an id or a version that they leave to the registry.
  const [id = 0, version = 0] = ['id', 'version'].map(name => Math.max(numberIn(body[name] ?? 0, name, -1), 0))
  if (id === 0) return withGuid((await register(view, subject, schema)).id)
  requireMode(view, subject, 'IMPORT')
  // Ids belong to the whole registry, so Write on one topic is not enough to choose one.
  view.requireOperator()
  await new Candidate(view, schema, true).parsed()
  const guid = guidIn(body['guid'])
  await importVersion(view, subject, schema, {
    id,
    guid,
    version,
    isDeleted: false,
    reusesId: false,
    mayRenumber: false,
  })
  return withGuid(id)
}

async function listReferrers(view: RegistryView, subject: string, given: Fields) {
  const { version } = view.version(subject, versionIn(given['version']), isSet(given['deleted']))
  const counts = (name: string, one: SubjectVersion) =>
    (isSet(given['deleted']) || !one.isDeleted) && view.may('DESCRIBE', name)
  return paged(view.stored.referrers(subject, new Set([version]), counts), given)
}

async function checkCompatibility(view: RegistryView, subject: string, { version, verbose }: Fields, body: Fields) {
  const candidate = new Candidate(view, schemaIn(body))
  const number = version === undefined ? null : versionIn(version)
  const all = view.versions(subject)
  const versions = number === null ? all : number < 0 ? all.slice(-1) : [view.version(subject, number)]
  // Without a version, the verdict is that of a registration, which accepts a schema that the subject has.
  const isKnown =
    number === null && ((await candidate.findIn(all)) ?? (await candidate.findRenumbered(all))) !== undefined
  const messages = isKnown ? [] : await candidate.conflicts(view.setting('level', subject), versions)
  return { is_compatible: messages.length === 0, ...(isSet(verbose) && { messages }) }
}

/** For an operation that checks the permission itself. */
function withSubject(run: SubjectOperation): Operation {
  return onRegistry((view, _, given, body) => run(view, subjectIn(given['subject']), given, body))
}

function readSetting(name: Setting): SubjectOperation {
  return async (view, subject, { defaultToGlobal }) => {
    if (!isSet(defaultToGlobal)) requireOwn(view, subject, name, settings[name].unset)
    return { [settings[name].read]: view.setting(name, subject) }
  }
}

function putSetting(name: Setting): SubjectOperation {
  const { written, choices, invalid } = settings[name]
  return async (view, subject, { force }, body) => {
    refuseUnsupported(body, [
      'alias',
      'compatibilityGroup',
      'defaultMetadata',
      'overrideMetadata',
      'defaultRuleSet',
      'overrideRuleSet',
    ])
    // Schemas are always compared in a normal form, so there is nothing to store.
    const echoed = name === 'level' && typeof body['normalize'] === 'boolean' && { normalize: body['normalize'] }
    if (echoed && body[written] == null) {
      requireAlter(view, subject, name)
      return echoed
    }
    const value = choiceIn(body[written], written, choices, invalid)
    await configure(view, subject, name, value, () => {
      const applies = value === view.setting(name, subject)
      // kafkajs sets the level after a subject's first registration, with a producer's permissions.
      if (!(name === 'level' && subject !== defaults && applies && view.may('WRITE', subject)))
        requireAlter(view, subject, name)
      if (value !== 'IMPORT' || applies || isSet(force)) return
      const subjects = subject === defaults ? [...view.stored.subjects.keys()] : [subject]
      if (subjects.some(one => view.versions(one).length > 0))
        throw new RegistryError('notPermitted', 'There are schemas already. To import beside them, add force=true.')
    })
    return { [written]: value, ...echoed }
  }
}

function deleteSetting(name: Setting): SubjectOperation {
  return async (view, subject) => {
    let before = ''
    await configure(view, subject, name, '', () => {
      requireAlter(view, subject, name)
      requireOwn(view, subject, name, 'unknownSubject')
      before = view.setting(name, subject)
    })
    return { [settings[name].read]: before }
  }
}

function requireAlter(view: RegistryView, subject: string, name: Setting): void {
  if (name === 'mode' || subject === defaults) view.requireOperator()
  else view.require('ALTER_CONFIGS', subject)
}

function requireOwn(view: RegistryView, subject: string, name: Setting, kind: keyof typeof registryErrors): void {
  if (subject === defaults || view.stored.subject(subject)[name] !== '') return
  throw new RegistryError(kind, `Subject '${subject}' has no ${settings[name].written} setting of its own.`)
}
