/**
 * Changes the schema registry, from any node:
 *
 *     catch up → read the subject → check → propose against the subject's revision → after a conflict, again
 */

import type { AuditEvent } from '../../broker/audit/events.ts'
import { audit } from '../../broker/request/audit.ts'
import { guidOf } from '../../cluster/schemas/guids.ts'
import type { Obstacle } from '../../cluster/schemas/stored-registry.ts'
import {
  defaults,
  type Registration,
  type RegistryCommand,
  type StoredSchema,
  type SubjectChange,
  schemaIdMax,
  versionsMaxMin,
} from '../../cluster/schemas/types.ts'
import { Candidate } from './candidate.ts'
import { RegistryError } from './errors.ts'
import type { GivenSchema } from './request.ts'
import type { RegistryView, Setting } from './view.ts'

/** Returns the schema's id and version, which are the existing ones if the subject has the schema. */
export async function register(view: RegistryView, subject: string, given: GivenSchema) {
  // Every producer does this at its start, so it must not wait for changes of the subject.
  let known = await new Candidate(view, given).findIn(view.versions(subject))
  if (known !== undefined) return known
  let version = 0
  const id = await change(view, subject, async () => {
    const candidate = new Candidate(view, given)
    known = await candidate.findIn(view.versions(subject))
    if (known !== undefined) return null
    requireMode(view, subject, 'READWRITE')
    // A producer of an older version must go on working when only its message indexes need another id.
    const level = (await candidate.findRenumbered(view.versions(subject))) ? 'NONE' : view.setting('level', subject)
    const conflicts = await candidate.conflicts(level, view.versions(subject))
    if (conflicts.length > 0) {
      const message = `The schema is incompatible with an earlier version of ${subject}, whose level is ${level}.`
      throw new RegistryError('incompatible', [message, ...conflicts].join(' '))
    }
    version = nextVersion(view, subject)
    return registration(view, await candidate.parsed(), version)
  })
  return known ?? { id, version }
}

export type Imported = Pick<Registration, 'id' | 'version' | 'isDeleted' | 'reusesId' | 'guid'> & {
  /** If its version number is taken, it gets the next one. */
  readonly mayRenumber: boolean
}

/**
 * Adds a version of another registry under its id; version 0 is the next one. Records already depend on the schema, so
 * it is kept even if it is incompatible or not valid. `problem` then says why it is not valid.
 */
export async function importVersion(view: RegistryView, subject: string, given: GivenSchema, imported: Imported) {
  const { id } = imported
  const result = { id, version: 0, isNew: false, lacksGuid: false, problem: null as string | null }
  await change(view, subject, async () => {
    const candidate = new Candidate(view, given, true)
    const { problem, ...own } = await candidate.identified()
    const isKnown = (await candidate.findExactly([{ id }])) !== undefined
    if (!isKnown && (await candidate.findRenumbered([{ id }]))) {
      const message = `Id ${id} has this schema with other message indexes here, so its nested messages are misread.`
      throw new RegistryError('notPermitted', message)
    }
    const schema = (isKnown && view.stored.schemas.get(id)) || own
    const guid = imported.guid === guidOf(schema) ? '' : imported.guid
    const versions = view.versions(subject, imported.version > 0)
    const numbered = versions.find(one => one.version === imported.version)
    const isRenumbered = imported.version === 0 || (imported.mayRenumber && (numbered?.id ?? id) !== id)
    const there = isRenumbered ? versions.findLast(one => one.id === id) : numbered
    const version = there?.version ?? (isRenumbered ? nextVersion(view, subject) : imported.version)
    Object.assign(result, { version, problem, isNew: there === undefined, lacksGuid: isKnown && Boolean(guid) })
    if (there === undefined) {
      requireMode(view, subject, 'READWRITE', 'IMPORT')
      return { ...registration(view, schema, version), ...imported, version, guid: isKnown ? '' : guid }
    }
    if (there.id !== id)
      throw new RegistryError('notPermitted', `Version ${version} of ${subject} has id ${there.id} here.`)
    if (!isKnown) throw idTaken(view, id)
    return null
  })
  return result
}

/** Keeps new ids far from those of a registry that is imported, and that may go on issuing ids after `highestId`. */
export async function reserveIds(view: RegistryView, highestId: number): Promise<void> {
  await change(view, defaults, async () => {
    const { nextId, restartMark } = view.stored
    const isClear = nextId > highestId + (restartMark < 0 ? 0 : versionsMaxMin)
    return isClear ? null : view.stored.reservation(highestId + 1, true)
  })
}

/** Deletes one version, or with null all. Returns their numbers. */
export async function deleteVersions(
  view: RegistryView,
  subject: string,
  version: number | null,
  isPermanent: boolean,
) {
  let versions: number[] = []
  await change(view, subject, async () => {
    requireMode(view, subject, 'READWRITE', 'IMPORT')
    const chosen =
      version === null
        ? view.requireVersions(subject, true)
        : [view.version(subject, version, isPermanent || version > 0)]
    const live = chosen.filter(one => !one.isDeleted)
    const [kind, what] =
      version === null
        ? (['subject', `Subject '${subject}'`] as const)
        : (['version', `Version ${chosen[0]?.version} of '${subject}'`] as const)
    if (isPermanent && live.length > 0)
      throw new RegistryError(`${kind}NotDeleted`, `${what} must be soft-deleted before it is deleted permanently.`)
    if (!isPermanent && live.length === 0) throw new RegistryError(`${kind}Deleted`, `${what} is already soft-deleted.`)
    versions = (isPermanent ? chosen : live).map(one => one.version)
    return { do: 'deleteSchemas', versions, isPermanent }
  })
  return versions
}

/** Sets a level or a mode, or removes it with an empty value. `check` may throw, and sees the state that is changed. */
export async function configure(view: RegistryView, subject: string, name: Setting, value: string, check: () => void) {
  await change(view, subject, async () => {
    check()
    const { level, mode } = view.stored.subject(subject)
    if ({ level, mode }[name] === value) return null
    if (name === 'level' && view.setting('mode', subject) === 'READONLY') {
      // kafkajs sets the level after it has registered a known schema, which a read-only registry allows.
      if (value === view.setting(name, subject)) return null
      requireMode(view, subject)
    }
    return { do: 'configureSubject', level, mode, [name]: value, subjectsMax: view.limits.subjectsMax }
  })
}

export function requireMode(view: RegistryView, subject: string, ...allowed: string[]): void {
  const mode = view.setting('mode', subject)
  if (allowed.includes(mode)) return
  const why = {
    READWRITE: 'takes no given id or version',
    IMPORT: 'takes only schemas with an id until an operator sets READWRITE',
  }[mode]
  const what = subject === defaults ? 'The registry' : `Subject ${subject}`
  throw new RegistryError('notPermitted', `${what} is in mode ${mode}, so it ${why ?? 'cannot be changed'}.`)
}

function nextVersion(view: RegistryView, subject: string): number {
  const last = view.stored.subject(subject).versions.at(-1)?.version ?? 0
  if (last === schemaIdMax) throw new RegistryError('invalidVersion', `${subject} has the highest possible version.`)
  return last + 1
}

function registration(view: RegistryView, schema: StoredSchema, version: number): Registration {
  const nowMs = Math.floor(view.context.deps.clock.nowMs())
  const fresh = { id: 0, isDeleted: false, reusesId: false }
  return {
    do: 'registerSchema',
    ...schema,
    text: Buffer.from(schema.text),
    version,
    nowMs,
    ...fresh,
    ...view.limits,
  }
}

/** The last change in line for each subject, by node. Concurrent changes of one subject would only refuse each other. */
const lines = new WeakMap<object, Map<string, Promise<unknown>>>()

/** `plan` returns null if nothing has to change. Returns the command's outcome. The request's deadline ends the attempts. */
function change(view: RegistryView, subject: string, plan: () => Promise<SubjectChange | null>): Promise<number> {
  const { storage } = view.context.deps
  const attempts = async () => {
    for (;;) {
      await view.catchUp()
      const { revision } = view.stored.subject(subject)
      const basis = { subject, revision, defaultsRevision: view.stored.subject(defaults).revision }
      const planned = await plan()
      if (planned === null) return 0
      const command = { ...planned, ...basis }
      const obstacle = view.stored.obstacle(command)
      if (obstacle === 'stale') continue
      if (obstacle !== null) throw refusalOf(view, obstacle, command)
      const outcome = await storage.metadata.propose(command).catch(error => {
        audit(view.context, eventOf(command, null), 'unknown')
        throw error
      })
      if (!outcome.ok) continue
      audit(view.context, eventOf(command, outcome.value))
      return outcome.value
    }
  }
  const line = lines.get(storage) ?? new Map<string, Promise<unknown>>()
  const own = (line.get(subject) ?? Promise.resolve()).then(attempts, attempts)
  lines.set(storage, line.set(subject, own))
  return own.finally(() => line.get(subject) === own && line.delete(subject))
}

function eventOf(command: RegistryCommand, schemaId: number | null): AuditEvent {
  const { subject } = command
  if (command.do === 'registerSchema')
    return { event: 'schema registered', subject, version: command.version, schemaId }
  if (command.do === 'deleteSchemas')
    return { event: 'schemas deleted', subject, versions: command.versions, isPermanent: command.isPermanent }
  if (command.nextIdMin) return { event: 'schema ids reserved' }
  return { event: 'subject configured', subject, compatibility: command.level, mode: command.mode }
}

function idTaken(view: RegistryView, id: number): RegistryError {
  const subject = view.stored.subjectsOf(id).find(one => view.may('DESCRIBE', one))
  return new RegistryError(
    'notPermitted',
    `Id ${id} belongs to another schema here${subject ? `, in subject ${subject}` : ''}.`,
  )
}

function refusalOf(view: RegistryView, obstacle: Exclude<Obstacle, 'stale'>, command: RegistryCommand): RegistryError {
  const id = 'id' in command ? command.id : 0
  const { bytesMax, versionsMax, subjectsMax } = view.limits
  switch (obstacle) {
    case 'id taken':
      return idTaken(view, id)
    case 'id deleted':
      return new RegistryError(
        'notPermitted',
        `Id ${id} belonged to another schema, which was deleted. If no record was written with that schema, or if you deleted it to repair its message indexes, use 'tidelog schema import --reuse-deleted-ids'.`,
      )
    case 'referenced':
      return new RegistryError(
        'referenced',
        `Another schema refers to ${command.subject}. GET /subjects/{subject}/versions/{version}/referencedby?deleted=true lists such schemas.`,
      )
    case 'full':
      return new RegistryError(
        'tooLarge',
        `The registry holds at most ${bytesMax >> 20} MiB of schemas, ${versionsMax} versions and ${subjectsMax} subjects. Raise tidelog.schemas.bytes on all nodes, or permanently delete versions that no record uses.`,
      )
  }
}
