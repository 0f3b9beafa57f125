/**
 * The schema registry as a part of the metadata state machine. It stores text and parses nothing, so nodes with
 * different parsers cannot disagree. The proposer has checked compatibility against a revision of the subject. What
 * spans subjects is decided here: ids, references and limits.
 */
import { index } from '../../base/list-index.ts'
import {
  defaults,
  type EncodedSchema,
  type Registration,
  type RegistryCommand,
  type SavedRegistry,
  type SchemaReference,
  type StoredSchema,
  type Subject,
  schemaIdMax,
} from './types.ts'

export type Obstacle = 'stale' | 'full' | 'id taken' | 'id deleted' | 'referenced'

/** The command's place in the metadata. */
export interface Position {
  readonly number: number
  readonly nextSegmentId: number
  /** How often the nodes have restarted, together. */
  readonly restarts: number
  /** Whether a cluster generation has begun since `segmentMark`. */
  readonly isNewGeneration: boolean
}

const absent: Subject = { revision: 0, level: '', mode: '', versions: [] }
/** How many permanently deleted ids are remembered, so that an import does not give them to other schemas. */
const deletedMax = 20_000

/**
 * Records may carry ids that this registry does not know: after a restore, after a start from a file system snapshot,
 * which looks like any restart, and after an import. So the next id then skips a million. Two clusters can have the same
 * state, and only the clock tells them apart. So it also skips one for each millisecond, in a period of nine hours
 * (decision 89).
 */
const skippedIds = (nowMs: number) => 1_000_000 + (Math.abs(nowMs) % 2 ** 25)

export class StoredRegistry {
  /** The sequence number of the last command that changed the registry. 0 if it was never used. */
  revision = 0
  /** The cluster's next segment id when the last schema id was issued. Segment ids jump with each generation. */
  segmentMark = 0
  /** The nodes' restarts at that time. -1 if the next id must skip because of an import. */
  restartMark = 0
  bytes = 0
  versionCount = 0
  nextId = 1
  /** Called for each schema that is added (1) or removed (-1), to update an index that is built on first use. */
  onSchema: (id: number, schema: StoredSchema, sign: 1 | -1) => void = () => {}
  readonly #schemas = new Map<number, StoredSchema>()
  readonly #subjects = new Map<string, Subject>()
  /** The hashes of permanently deleted schemas, by id, oldest first. */
  readonly #deleted = new Map<number, string>()
  /** Only an import gives equal schemas several ids. */
  readonly #idsByHash = new Map<string, number[]>()
  readonly #subjectsById = new Map<number, string[]>()
  /** For each subject, the ids of the schemas that refer to it, once for each reference. */
  readonly #referrersBySubject = new Map<string, number[]>()
  readonly #account: (entry: string, sign: 1 | -1) => void

  /** `account` is called for each part that is added (1) or removed (-1), to update the metadata checksum. */
  constructor(account: (entry: string, sign: 1 | -1) => void) {
    this.#account = account
  }

  get schemas(): ReadonlyMap<number, StoredSchema> {
    return this.#schemas
  }

  /** Includes subjects that have only settings, and `defaults`. */
  get subjects(): ReadonlyMap<string, Subject> {
    return this.#subjects
  }

  subject(name: string): Subject {
    return this.#subjects.get(name) ?? absent
  }

  hasHash(hash: string): boolean {
    return this.#idsByHash.has(hash)
  }

  /** A subject is listed once for each of its versions that has the schema. */
  subjectsOf(id: number): readonly string[] {
    return this.#subjectsById.get(id) ?? []
  }

  /** The ids of the schemas that refer to any of these versions. `counts` selects the versions that may have them. */
  referrers(
    subject: string,
    versions: ReadonlySet<number>,
    counts: (subject: string, version: Subject['versions'][number]) => boolean,
  ): number[] {
    const refers = (id: number) =>
      this.#schemas.get(id)?.references.some(one => one.subject === subject && versions.has(one.version))
    const isCounted = (id: number) =>
      this.subjectsOf(id).some(name => this.subject(name).versions.some(one => one.id === id && counts(name, one)))
    return [...new Set(this.#referrersBySubject.get(subject))]
      .filter(id => refers(id) && isCounted(id))
      .sort((a, b) => a - b)
  }

  /** The command after which no id below `nextId` is issued. */
  reservation(nextId: number, skips = false): RegistryCommand {
    const { revision, level, mode } = this.subject(defaults)
    const basis = { subject: defaults, revision, defaultsRevision: revision }
    return {
      do: 'configureSubject',
      ...basis,
      level,
      mode,
      subjectsMax: 0,
      skips,
      nextIdMin: Math.min(nextId, schemaIdMax),
    }
  }

  /** Returns why the command cannot be applied, or null. */
  obstacle(command: RegistryCommand): Obstacle | null {
    const subject = this.subject(command.subject)
    if (command.revision !== subject.revision) return 'stale'
    if (command.defaultsRevision !== this.subject(defaults).revision) return 'stale'
    if (command.do === 'registerSchema') return this.#obstacleToRegistration(command, subject)
    if (command.do === 'configureSubject') {
      const isNew = subject === absent && command.subject !== defaults
      return isNew && this.#subjects.size >= command.subjectsMax ? 'full' : null
    }
    const versions = new Set(command.versions)
    // A soft-deleted schema still decodes records, so it keeps what it refers to from permanent deletion.
    const left = this.referrers(
      command.subject,
      versions,
      (name, one) =>
        (command.isPermanent || !one.isDeleted) && !(name === command.subject && versions.has(one.version)),
    )
    return left.length > 0 ? 'referenced' : null
  }

  /** Returns the schema's id for a registration, and 0 for another change. */
  apply(command: RegistryCommand, position: Position): number | Obstacle {
    const obstacle = this.obstacle(command)
    if (obstacle !== null) return obstacle
    this.revision = position.number
    const before = this.subject(command.subject)
    const put = (change: Partial<Subject>) =>
      this.#putSubject(command.subject, { ...before, ...change, revision: position.number })
    if (command.do === 'registerSchema') {
      const { version, isDeleted } = command
      const id = this.#knownId(command) ?? this.#issueId(command.nowMs, position)
      if (!this.#schemas.has(id)) this.#putSchema(id, command)
      if (command.id >= this.nextId) {
        this.nextId = command.id + 1
        this.restartMark = -1
      }
      put({ versions: [...before.versions, { version, id, isDeleted }].sort((a, b) => a.version - b.version) })
      return id
    }
    if (command.do === 'configureSubject') {
      put({ level: command.level, mode: command.mode })
      this.nextId = Math.max(this.nextId, command.nextIdMin ?? 0)
      if (command.skips) this.restartMark = -1
    } else {
      const chosen = new Set(command.versions)
      const versions = command.isPermanent
        ? before.versions.filter(one => !chosen.has(one.version))
        : before.versions.map(one => (chosen.has(one.version) ? { ...one, isDeleted: true } : one))
      // As in Confluent's registry, a subject loses its level with its last version.
      put({ versions, level: !command.isPermanent && versions.every(one => one.isDeleted) ? '' : before.level })
    }
    return 0
  }

  /** Empty for a registry that was never used, so that earlier releases can read the snapshot. */
  save(): SavedRegistry[] {
    if (this.revision === 0) return []
    const schemas = Array.from(this.#schemas, ([id, schema]) => ({ id, ...schema, text: Buffer.from(schema.text) }))
    const subjects = Array.from(this.#subjects, ([name, subject]) => ({ name, ...subject }))
    const deleted = Array.from(this.#deleted, ([id, hash]) => ({ id, hash }))
    const { revision, nextId, segmentMark, restartMark } = this
    return [{ revision, nextId, segmentMark, restartMark, schemas, subjects, deleted }]
  }

  /** Fills an empty registry with the result of `save`. */
  load([saved]: readonly SavedRegistry[]): void {
    if (saved === undefined) return
    this.revision = saved.revision
    this.segmentMark = saved.segmentMark
    this.restartMark = saved.restartMark
    this.nextId = saved.nextId
    for (const schema of saved.schemas) this.#putSchema(schema.id, schema)
    for (const { name, ...subject } of saved.subjects) this.#putSubject(name, subject)
    for (const { id, hash } of saved.deleted) this.#rememberDeleted(id, hash)
  }

  #obstacleToRegistration(command: Registration, subject: Subject): Obstacle | null {
    const { id, hash, references } = command
    const isWhole = references.every(wanted =>
      this.subject(wanted.subject).versions.some(one => one.version === wanted.version && one.id === wanted.id),
    )
    if (!isWhole || subject.versions.some(one => one.version === command.version)) return 'stale'
    if ((this.#schemas.get(id)?.hash ?? hash) !== hash) return 'id taken'
    if ((this.#deleted.get(id) ?? hash) !== hash && !command.reusesId) return 'id deleted'
    const added = this.#schemas.has(this.#knownId(command) ?? 0) ? 0 : bytesOf(command)
    return this.versionCount >= command.versionsMax || this.bytes + added > command.bytesMax ? 'full' : null
  }

  #knownId({ id, hash }: Registration): number | undefined {
    return id > 0 ? id : this.#idsByHash.get(hash)?.[0]
  }

  #issueId(nowMs: number, { isNewGeneration, nextSegmentId, restarts }: Position): number {
    const skips = isNewGeneration || restarts !== this.restartMark
    const wrapped = (id: number) => ((id - 1) % schemaIdMax) + 1
    let id = wrapped(this.nextId + (skips ? skippedIds(nowMs) : 0))
    while (this.#schemas.has(id) || this.#deleted.has(id)) id = wrapped(id + 1)
    this.nextId = id + 1
    this.segmentMark = nextSegmentId
    this.restartMark = restarts
    return id
  }

  #putSchema(id: number, { type, text, hash, references, guid }: EncodedSchema): void {
    const schema = { type, text: text.toString(), hash, references, ...(guid && { guid }) }
    this.#forgetDeleted(id)
    this.#schemas.set(id, schema)
    this.#countSchema(id, schema, 1)
  }

  #countSchema(id: number, schema: StoredSchema, sign: 1 | -1): void {
    this.bytes += sign * bytesOf(schema)
    index(this.#idsByHash, schema.hash, id, sign)
    for (const { subject } of schema.references) index(this.#referrersBySubject, subject, id, sign)
    this.onSchema(id, schema, sign)
    this.#account(`schema ${id} ${schema.hash} ${schema.text.length}${schema.guid ?? ''}`, sign)
  }

  #putSubject(name: string, after: Subject): void {
    const before = this.subject(name)
    const isEmpty = after.versions.length === 0 && after.level === '' && after.mode === ''
    const entryOf = ({ revision, level, mode }: Subject) => `subject ${revision} ${level} ${mode} ${name}`
    if (before !== absent) this.#account(entryOf(before), -1)
    if (isEmpty) this.#subjects.delete(name)
    else {
      this.#subjects.set(name, after)
      this.#account(entryOf(after), 1)
    }
    // Count the additions first, so that a soft deletion does not remove the schema.
    const had = new Set(before.versions)
    const has = new Set(after.versions)
    for (const version of has) if (!had.has(version)) this.#countVersion(name, version, 1)
    for (const version of had) if (!has.has(version)) this.#countVersion(name, version, -1)
  }

  #countVersion(name: string, { version, id, isDeleted }: Subject['versions'][number], sign: 1 | -1): void {
    this.versionCount += sign
    this.#account(`version ${version} ${id} ${isDeleted} ${name}`, sign)
    index(this.#subjectsById, id, name, sign)
    if (this.#subjectsById.has(id)) return
    const schema = this.#schemas.get(id) as StoredSchema
    this.#schemas.delete(id)
    this.#countSchema(id, schema, -1)
    this.#rememberDeleted(id, schema.hash)
  }

  #rememberDeleted(id: number, hash: string): void {
    this.#deleted.set(id, hash)
    this.#account(`deleted ${id}`, 1)
    if (this.#deleted.size > deletedMax) this.#forgetDeleted(this.#deleted.keys().next().value as number)
  }

  #forgetDeleted(id: number): void {
    if (this.#deleted.delete(id)) this.#account(`deleted ${id}`, -1)
  }
}

/** What a schema counts against the registry's limit. */
export function bytesOf({
  text,
  references,
}: {
  text: string | Buffer
  references: readonly Omit<SchemaReference, 'id'>[]
}): number {
  return references.reduce((sum, { name, subject }) => sum + name.length + subject.length + 64, Buffer.byteLength(text))
}
