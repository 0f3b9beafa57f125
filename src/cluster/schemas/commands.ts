/** The schema registry's commands, and its part of a metadata snapshot (docs/formats/metadata.md). */
import type { SchemaType } from '../../io/schemas.ts'
import {
  array,
  bool,
  bytes,
  int32,
  int64,
  string,
  struct,
  type Type,
  tagged,
  withDefault,
} from '../../wire/messages/schema.ts'

const schema = {
  type: string as unknown as Type<SchemaType>,
  /** UTF-8. A string of this encoding has at most 32 KiB. */
  text: bytes,
  hash: string,
  references: array(struct({ name: string, subject: string, version: int32, id: int32 })),
  guid: tagged(0, 0, string, ''),
}

/** A command is refused if its subject or the registry's own settings have changed since the proposer read them. */
const basis = { subject: string, revision: int64, defaultsRevision: int64 }

export const registryCommands = {
  registerSchema: {
    ...basis,
    ...schema,
    version: int32,
    isDeleted: bool,
    /** 0 unless the schema is imported. */
    id: int32,
    reusesId: bool,
    nowMs: int64,
    bytesMax: int64,
    versionsMax: int32,
  },
  deleteSchemas: { ...basis, versions: array(int32), isPermanent: bool },
  configureSubject: {
    ...basis,
    level: string,
    mode: string,
    subjectsMax: int32,
    nextIdMin: withDefault(int32, 0),
    skips: withDefault(bool, false),
  },
}

export const registrySchema = struct({
  revision: int64,
  nextId: int64,
  segmentMark: int64,
  restartMark: int64,
  schemas: array(struct({ id: int32, ...schema })),
  subjects: array(
    struct({
      name: string,
      revision: int64,
      level: string,
      mode: string,
      versions: array(struct({ version: int32, id: int32, isDeleted: bool })),
    }),
  ),
  deleted: array(struct({ id: int32, hash: string })),
})
