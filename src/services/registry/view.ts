/**
 * The schema registry as one request sees it: this node's metadata under the caller's ACLs. A subject counts as the
 * topic of its name without `-key` or `-value`, so it also belongs to that topic's tenant.
 */

import { isClosed, TidelogError } from '../../base/errors.ts'
import { clusterAdvice, outsideTenantHint } from '../../broker/access/acl-authorizer.ts'
import {
  clusterResource,
  clusterRule,
  type Operation,
  permits,
  topicOfSubject,
  topicRule,
} from '../../broker/access/api-permissions.ts'
import { auditDenial } from '../../broker/request/audit.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import { guidIndexOf, guidOf } from '../../cluster/schemas/guids.ts'
import type { StoredRegistry } from '../../cluster/schemas/stored-registry.ts'
import {
  defaults,
  registryLimits,
  type SchemaReference,
  type StoredSchema,
  type SubjectVersion,
} from '../../cluster/schemas/types.ts'
import {
  entriesLastMark,
  isSerialized,
  type KnownSchema,
  type SchemaJobs,
  type SchemaKey,
  type SchemaSource,
  type SchemaWork,
} from '../../io/schemas.ts'
import { Turns } from '../../io/turns.ts'
import { RegistryError } from './errors.ts'

/** Counts direct and indirect references. */
export const referencesMax = 100
/** An attempt to catch up takes at most a second, so these outlast the election of a controller. */
const catchUpsMax = 5

export const builtIn = { level: 'BACKWARD', mode: 'READWRITE' } as const
export type Setting = keyof typeof builtIn

const sortedNames = new WeakMap<StoredRegistry, { readonly revision: number; readonly names: readonly string[] }>()

export class RegistryView {
  readonly context: RequestContext
  readonly turns: Turns
  readonly #work: SchemaWork | undefined
  /** A list is made at its reader's pace, which the deadline of the request does not bound. */
  isStreaming = false

  constructor(context: RequestContext, work?: SchemaWork) {
    this.context = context
    this.turns = new Turns(context.deps.clock)
    this.#work = work
  }

  /** Read this again after each wait, because a snapshot replaces the object. */
  get stored(): StoredRegistry {
    const metadata = this.context.deps.storage.metadata.current
    if (metadata === null) throw new RegistryError('unavailable', 'The node is starting; try again.')
    return metadata.registry
  }

  get limits() {
    return registryLimits(this.context.deps.configs.settings.schemasBytesMax)
  }

  /** Afterwards this node has every change that was acknowledged before. */
  async catchUp(): Promise<void> {
    for (let attempt = 0; attempt < catchUpsMax; attempt++) {
      this.#requireTime()
      if (await this.context.deps.storage.catchUp()) return
    }
    throw new RegistryError('unavailable', 'The controller does not respond, so this node may lack schemas; try again.')
  }

  /**
   * Waits until a subject would survive the loss of all disks, if the cluster promises that. A client may learn an id
   * from a registration that another client is still waiting for, and write records with it.
   */
  whenDurable(revision: number): Promise<void> {
    return this.context.deps.storage.metadata.whenUploaded(revision)
  }

  may(operation: Operation, subject: string): boolean {
    return permits(this.context.deps.access, this.context.principal, topicRule(operation), topicOfSubject(subject))
  }

  require(operation: Operation, subject: string): void {
    if (this.may(operation, subject)) return
    const { principal, deps } = this.context
    const topic = topicOfSubject(subject)
    auditDenial(this.context, topicRule(operation), topic)
    const hint = outsideTenantHint(deps.access, principal, topicRule(operation), topic)
    throw new RegistryError(
      'denied',
      `For subject ${subject}, ${principal} needs ${operation} on topic ${topic}.${hint}`,
    )
  }

  requireOperator(): void {
    const { principal, deps } = this.context
    if (deps.access.check(principal, clusterRule('ALTER_CONFIGS'), clusterResource)) return
    const advice = clusterAdvice(deps.access, principal, 'it needs ALTER_CONFIGS on the cluster')
    throw new RegistryError('denied', `${principal} may not do this: ${advice}.`)
  }

  /** The level or mode that applies to a subject. */
  setting(name: Setting, subject: string): string {
    return this.stored.subject(subject)[name] || this.stored.subject(defaults)[name] || builtIn[name]
  }

  /** The subjects that the caller may describe, in order. */
  async subjects(prefix: string, isWanted: (subject: string) => boolean = () => true): Promise<string[]> {
    const { stored, turns } = this
    const { revision } = stored
    const known = sortedNames.get(stored)
    const names = known?.revision === revision ? known.names : [...stored.subjects.keys()].sort()
    sortedNames.set(stored, { revision, names })
    const found = []
    for (const name of names) {
      if (turns.isOver()) await turns.next()
      if (name.startsWith(prefix) && isWanted(name) && this.may('DESCRIBE', name)) found.push(name)
    }
    return found
  }

  versions(subject: string, withDeleted = false): readonly SubjectVersion[] {
    return this.stored.subject(subject).versions.filter(one => withDeleted || !one.isDeleted)
  }

  requireVersions(subject: string, withDeleted = false): readonly SubjectVersion[] {
    const versions = this.versions(subject, withDeleted)
    if (versions.length === 0) throw new RegistryError('unknownSubject', `Subject '${subject}' not found.`)
    return versions
  }

  /** -1 is the latest. */
  version(subject: string, version: number, withDeleted = false): SubjectVersion {
    const found = this.requireVersions(subject, withDeleted).findLast(one => version < 0 || one.version === version)
    if (found === undefined) throw new RegistryError('unknownVersion', `Version ${version} of '${subject}' not found.`)
    return found
  }

  /** The schema of a version or reference that was read since the last wait. */
  schemaOf({ id }: { readonly id: number }): StoredSchema {
    return this.stored.schemas.get(id) as StoredSchema
  }

  #idsOf(key: SchemaKey): readonly number[] {
    return typeof key === 'string' ? guidIndexOf(this.stored).idsOf(key) : this.stored.schemas.has(key) ? [key] : []
  }

  /** Call this before a lookup of these keys, so that the first lookup of a GUID does not stall other requests. */
  async prepare(keys: readonly SchemaKey[]): Promise<void> {
    if (keys.some(key => typeof key === 'string')) await guidIndexOf(this.stored).prepare(this.turns)
  }

  readableIds(key: SchemaKey): number[] {
    return this.#idsOf(key).filter(id => this.stored.subjectsOf(id).some(subject => this.may('DESCRIBE', subject)))
  }

  isReadable(key: SchemaKey): boolean {
    return this.readableIds(key).length > 0
  }

  /** A readable schema, for decoding. */
  known(key: SchemaKey): KnownSchema {
    const [id] = this.readableIds(key)
    if (id === undefined) throw new RegistryError('unknownSchema', `Schema ${key} not found.`)
    return { ...this.sourceOf(this.schemaOf({ id })), id }
  }

  /** Calls no other node if this one knows the id. */
  async schemaById(id: SchemaKey): Promise<StoredSchema> {
    await this.prepare([id])
    if (!this.isReadable(id)) await this.catchUp()
    const [found] = this.readableIds(id)
    if (found !== undefined) return this.schemaOf({ id: found })
    if (this.#idsOf(id).length === 0) throw new RegistryError('unknownSchema', `Schema ${id} not found.`)
    const [subject = ''] = this.#idsOf(id).flatMap(one => this.stored.subjectsOf(one))
    auditDenial(this.context, topicRule('DESCRIBE'), topicOfSubject(subject))
    const needed = 'needs DESCRIBE on the topic of a subject that has it'
    throw new RegistryError('denied', `For schema ${id}, ${this.context.principal} ${needed}.`)
  }

  /** A schema with all that it refers to. */
  sourceOf({ type, text, references }: Omit<StoredSchema, 'hash'>): SchemaSource {
    const imports: SchemaSource['imports'][number][] = []
    const names = new Set<string>()
    const add = (all: readonly SchemaReference[]) => {
      // Of two references with one name, the nearer one holds.
      for (const reference of all) {
        const { name, id } = references.find(own => own.name === reference.name) ?? reference
        if (names.has(name)) continue
        if (names.add(name).size > referencesMax) throw tooManyReferences()
        const schema = this.stored.schemas.get(id)
        if (schema === undefined) throw new RegistryError('unavailable', `${name} was deleted meanwhile; try again.`)
        add(schema.references)
        imports.push({ name, text: schema.text })
      }
    }
    add(references)
    return { type, text, imports }
  }

  /** The fields with which the API describes a schema. Protobuf is converted to the requested form. */
  async described(schema: StoredSchema, format = '') {
    const { type, text, references } = schema
    const wanted = type === 'PROTOBUF' && format.toLowerCase() === 'serialized'
    const isAsWanted = wanted === isSerialized(schema)
    const form = { isSerialized: wanted, hasEntriesLast: schema.hash.endsWith(entriesLastMark) }
    return {
      guid: guidOf(schema),
      ...(type !== 'AVRO' && { schemaType: type }),
      ...(references.length > 0 && { references: references.map(({ id: _, ...reference }) => reference) }),
      schema: isAsWanted ? text : await this.work('convert', { source: this.sourceOf(schema), ...form }),
    }
  }

  async work<Name extends keyof SchemaJobs>(name: Name, job: Parameters<SchemaJobs[Name]>[0]) {
    this.#requireTime()
    if (this.#work === undefined) throw new RegistryError('notPermitted', 'This broker does not parse schemas.')
    return this.#work(this.context.principal, name, job).catch(error => {
      if (!(error instanceof TidelogError) || isClosed(error)) throw error
      throw new RegistryError(error.code === 'OVERLOADED' ? 'unavailable' : 'invalidSchema', error.message)
    })
  }

  #requireTime(): void {
    const { deps, deadlineMs } = this.context
    if (this.isStreaming || deps.clock.monotonicMs() < deadlineMs) return
    throw new RegistryError('unavailable', 'The registry is too busy to finish the request in time; try again.')
  }
}

export const tooManyReferences = () =>
  new RegistryError('invalidSchema', `A schema has at most ${referencesMax} references, direct and indirect.`)
