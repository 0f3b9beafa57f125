/** What the schema registry keeps in the metadata, and the commands that change it. No record is changed in place. */
import type { SchemaType } from '../../io/schemas.ts'

export interface SchemaReference {
  readonly name: string
  readonly subject: string
  readonly version: number
  /** The schema that this version has. It cannot be deleted while the reference exists. */
  readonly id: number
}

export interface StoredSchema {
  readonly type: SchemaType
  readonly text: string
  /** Equal for equal schemas. The proposer computes it. */
  readonly hash: string
  readonly references: readonly SchemaReference[]
  /** Only for an imported schema whose GUID does not follow from its text. */
  readonly guid?: string | undefined
}

export interface SubjectVersion {
  readonly version: number
  readonly id: number
  /** Soft-deleted: the version is not listed, but records with its id can still be read. */
  readonly isDeleted: boolean
}

export interface Subject {
  /** The sequence number of the metadata command that last changed the subject. 0 if it does not exist. */
  readonly revision: number
  /** The compatibility level and the mode. Each is empty if it is not set. */
  readonly level: string
  readonly mode: string
  /** In ascending order. */
  readonly versions: readonly SubjectVersion[]
}

/** The name under which the registry's own level and mode are kept. */
export const defaults = ''

export const schemaIdMax = 2 ** 31 - 1

export const versionsMaxMin = 20_000
/** The registry takes one version and one subject for this much of its capacity. */
export const bytesPerVersion = 1024

/** What `tidelog.schemas.bytes` allows. Every node keeps the registry in memory, and every metadata snapshot contains it. */
export function registryLimits(bytesMax: number) {
  const versionsMax = Math.max(versionsMaxMin, Math.floor(bytesMax / bytesPerVersion))
  return { bytesMax, versionsMax, subjectsMax: versionsMax }
}

export type EncodedSchema = Omit<StoredSchema, 'text'> & { readonly text: Buffer }

export interface Registration extends EncodedSchema, SubjectVersion {
  readonly do: 'registerSchema'
  /** An imported schema may take the id of another that was deleted permanently. */
  readonly reusesId: boolean
  readonly nowMs: number
  readonly bytesMax: number
  readonly versionsMax: number
}

export type SubjectChange =
  | Registration
  | { readonly do: 'deleteSchemas'; readonly versions: readonly number[]; readonly isPermanent: boolean }
  | {
      readonly do: 'configureSubject'
      readonly level: string
      readonly mode: string
      readonly subjectsMax: number
      readonly nextIdMin?: number | undefined
      readonly skips?: boolean | undefined
    }

export type RegistryCommand = SubjectChange & {
  readonly subject: string
  readonly revision: number
  readonly defaultsRevision: number
}

export interface SavedRegistry {
  readonly revision: number
  readonly nextId: number
  readonly segmentMark: number
  readonly restartMark: number
  readonly schemas: readonly (EncodedSchema & { readonly id: number })[]
  readonly subjects: readonly (Subject & { readonly name: string })[]
  readonly deleted: readonly { readonly id: number; readonly hash: string }[]
}
