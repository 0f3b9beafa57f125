/** A schema that a client has sent: finds it among a subject's versions, and checks its compatibility with them. */
import type { SchemaReference, StoredSchema, SubjectVersion } from '../../cluster/schemas/types.ts'
import type { SchemaJobs, SchemaSource } from '../../io/schemas.ts'
import { RegistryError } from './errors.ts'
import type { GivenSchema } from './request.ts'
import type { RegistryView } from './view.ts'

const conflictsMax = 20

export class Candidate {
  readonly #view: RegistryView
  readonly #references: readonly SchemaReference[]
  readonly #source: SchemaSource
  #identity: ReturnType<SchemaJobs['identify']> | null = null

  /** With `withDeleted`, it may refer to soft-deleted versions. */
  constructor(view: RegistryView, given: GivenSchema, withDeleted = false) {
    this.#view = view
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
    this.#identity ??= await this.#view.work('identify', { source: this.#source, salt: keyOf(this.#references) })
    return { ...this.#identity, type: this.#source.type, references: this.#references }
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
  async findIn(versions: readonly SubjectVersion[]): Promise<SubjectVersion | undefined> {
    const find = (isIt: (schema: StoredSchema) => boolean) =>
      versions.findLast(({ id }) => {
        const schema = this.#view.stored.schemas.get(id)
        return schema?.type === this.#source.type && isIt(schema)
      })
    const withText = (text: string) =>
      find(one => one.text === text && keyOf(one.references) === keyOf(this.#references))
    const same = withText(this.#source.text)
    if (same !== undefined || versions.length === 0) return same
    const { text, hash } = await this.identified()
    return withText(text) ?? find(one => one.hash === hash)
  }

  /** Why the schema may not follow these versions. Only a transitive level considers more than the last. */
  async conflicts(level: string, versions: readonly SubjectVersion[]): Promise<string[]> {
    const [view, own] = [this.#view, this.#source]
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
        const all = await view.work('conflicts', { reader, writer })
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
