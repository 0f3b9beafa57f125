/** A schema that a client has sent: finds it among a subject's versions, and checks its compatibility with them. */
import type { SchemaReference, StoredSchema, SubjectVersion } from '../../cluster/schemas/types.ts'
import {
  entriesLastMark,
  type Identity,
  isSerialized,
  type NormalizedSchema,
  type SchemaSource,
} from '../../io/schemas.ts'
import { RegistryError, registryErrors } from './errors.ts'
import type { GivenSchema } from './request.ts'
import type { RegistryView } from './view.ts'

const conflictsMax = 20

/** Undefined for a schema that does not parse. */
const likenesses = new WeakMap<StoredSchema, NormalizedSchema | undefined>()

type Version = Pick<SubjectVersion, 'id'>

export class Candidate {
  readonly #view: RegistryView
  readonly #references: readonly SchemaReference[]
  readonly #source: SchemaSource
  readonly #given: GivenSchema
  #identity: Identity | null = null

  /** With `withDeleted`, it may refer to soft-deleted versions. */
  constructor(view: RegistryView, given: GivenSchema, withDeleted = false) {
    this.#view = view
    this.#given = given
    this.#references = given.references.map(({ name, subject, version }) => {
      view.require('DESCRIBE', subject)
      const found = view.versions(subject, withDeleted).findLast(one => version < 0 || one.version === version)
      const wrong = (why: string) => new RegistryError('invalidSchema', `The reference ${name} ${why}.`)
      if (found === undefined) throw wrong(`names version ${version} of ${subject}, which does not exist`)
      const { type } = view.schemaOf(found)
      if (type !== given.type) throw wrong(`is of type ${type}, and the schema of type ${given.type}`)
      return { name, subject, version: found.version, id: found.id }
    })
    this.#source = view.sourceOf({ ...given, references: this.#references })
  }

  /** The schema as it would be stored, and why it is not valid. */
  async identified(): Promise<StoredSchema & { readonly problem: string | null }> {
    const identity = await this.#identify()
    const former = await this.#former()
    const { hash, text } = former && this.#view.stored.hasHash(former.hash) ? former : identity
    return { hash, text, problem: identity.problem, type: this.#source.type, references: this.#references }
  }

  async #identify(): Promise<Identity> {
    const job = { source: this.#source, salt: keyOf(this.#references), skipsEntries: this.#given.skipsEntries }
    this.#identity ??= await this.#view.work('identify', job)
    return this.#identity
  }

  /** An id of release 0.4.0 stays the sender's, unless the sender is Java and counts entries that the id's text lacks. */
  async #former(): Promise<Identity['former']> {
    const { hash, former } = await this.#identify()
    const { client, skipsEntries } = this.#given
    const isJava = isSerialized(this.#source) ? client === 'java' : !hash.endsWith(entriesLastMark)
    return isJava && !skipsEntries ? undefined : former
  }

  async parsed(): Promise<StoredSchema> {
    const { problem, ...schema } = await this.identified()
    if (problem !== null) throw new RegistryError('invalidSchema', `Invalid ${schema.type} schema: ${problem}`)
    return schema
  }

  /**
   * Returns the newest of the versions that has this schema. Texts are compared first. That needs no parser, and still
   * works if a later release computes hashes differently.
   */
  async findExactly<V extends Version>(versions: readonly V[]): Promise<V | undefined> {
    const find = (isIt: (schema: StoredSchema) => boolean) =>
      versions.findLast(({ id }) => {
        const schema = this.#view.stored.schemas.get(id)
        return schema?.type === this.#source.type && isIt(schema)
      })
    const withText = (text: string) =>
      find(one => one.text === text && keyOf(one.references) === keyOf(this.#references))
    // Java reads the text of a descriptor, whose indexes may differ.
    const same = this.#given.client === 'java' && isSerialized(this.#source) ? undefined : withText(this.#source.text)
    if (same !== undefined || versions.length === 0) return same
    const { text, hash } = await this.#identify()
    const former = await this.#former()
    return find(one => one.hash === former?.hash) ?? withText(text) ?? find(one => one.hash === hash)
  }

  /** The version that a registration returns instead of adding one. An edit of what Java drops is a new version. */
  async findIn(versions: readonly SubjectVersion[]): Promise<SubjectVersion | undefined> {
    const exact = await this.findExactly(versions)
    // Go counts the entries where such a text implies them.
    if (exact || versions.length === 0 || (await this.#identify()).hash.endsWith(entriesLastMark)) return exact
    return this.#findLike(
      versions,
      (a, b) => a.indexes === b.indexes && (a.extras === b.extras || !a.extras || !b.extras),
    )
  }

  async lookup(versions: readonly SubjectVersion[]): Promise<SubjectVersion | undefined> {
    return (await this.findIn(versions)) ?? this.#findLike(versions, (a, b) => a.indexes === b.indexes)
  }

  /** A version that differs only in its message indexes. */
  findRenumbered<V extends Version>(versions: readonly V[]): Promise<V | undefined> {
    return this.#findLike(versions, (a, b) => a.indexes !== b.indexes)
  }

  async #findLike<V extends Version>(
    versions: readonly V[],
    fits: (own: NormalizedSchema, other: NormalizedSchema) => boolean,
  ) {
    const { likeness: own } = await this.#identify()
    if (own === undefined) return undefined
    const { type } = this.#source
    // Generated Avro classes have the types of their references inlined.
    const mayBeInlined = type === 'AVRO' && this.#references.length === 0
    for (const version of versions.toReversed()) {
      const schema = this.#view.stored.schemas.get(version.id)
      if (schema?.type !== type || !(mayBeInlined || keyOf(schema.references) === keyOf(this.#references))) continue
      const other = likenesses.has(schema) ? likenesses.get(schema) : await this.#likenessOf(schema)
      if (other?.content === own.content && fits(own, other)) return version
    }
    return undefined
  }

  async #likenessOf(schema: StoredSchema): Promise<NormalizedSchema | undefined> {
    // A descriptor is served as a text that declares no entries.
    const job = { source: this.#view.sourceOf(schema), salt: '', skipsEntries: isSerialized(schema) }
    const identity = await this.#view.work('identify', job).catch(error => {
      // A version that exceeds the parser's limits must not keep its subject from changing.
      if (error.code !== registryErrors.invalidSchema) throw error
    })
    if (identity) likenesses.set(schema, identity.likeness)
    return identity?.likeness
  }

  /** Why the schema may not follow these versions. Only a transitive level considers more than the last. */
  async conflicts(level: string, versions: readonly SubjectVersion[]): Promise<string[]> {
    const view = this.#view
    const own = this.#source
    await this.parsed()
    if (level === 'NONE') return []
    for (const { id, version } of level.endsWith('_TRANSITIVE') ? versions.toReversed() : versions.slice(-1)) {
      const schema = view.stored.schemas.get(id)
      if (schema === undefined) continue
      if (schema.type !== own.type)
        return [`Version ${version} is of type ${schema.type}, and the new schema of ${own.type}.`]
      const old = view.sourceOf(schema)
      const found: string[] = []
      const check = async (roles: string, reader: SchemaSource, writer: SchemaSource) => {
        // Scales, units and ranges are compared with the latest version only. Otherwise a subject in which one has
        // ever changed could get no further version at a transitive level.
        const role = reader === own ? 'reader' : 'writer'
        const successor = version === versions.at(-1)?.version ? role : undefined
        const all = await view.work('conflicts', { reader, writer, successor })
        found.push(...all.slice(0, conflictsMax).map(why => `With ${roles} as the writer: ${why}`))
      }
      if (!level.startsWith('FORWARD')) await check(`the new schema as the reader and version ${version}`, own, old)
      if (!level.startsWith('BACKWARD')) await check(`version ${version} as the reader and the new schema`, old, own)
      if (found.length > 0) return found
    }
    return []
  }
}

/** Clients list the same references in different orders. */
const keyOf = (references: readonly SchemaReference[]) =>
  references
    .map(({ name, subject, version, id }) => JSON.stringify([name, subject, version, id]))
    .sort()
    .join()
