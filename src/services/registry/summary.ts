/** Subjects as the console and the command line show them. This file imports nothing from Node, because the browser console uses its types. */
import { array, integer, named, object, oneOf, string, type TypeOf } from '../../base/json-schema.ts'
import { schemaTypes } from '../../io/schemas.ts'

export type SubjectSummary = TypeOf<typeof subjectSummary>
export const subjectSummary = named(
  'SubjectSummary',
  object({
    subject: string(),
    type: oneOf(schemaTypes),
    id: integer('Of the latest version.'),
    version: integer('The latest.'),
    versions: integer('How many are not deleted.'),
    compatibility: string("The subject's level, or else the registry's."),
  }),
)

export type SubjectDetail = TypeOf<typeof subjectDetail>
export const subjectDetail = object({
  subject: string(),
  version: integer(),
  id: integer(),
  guid: string(),
  type: oneOf(schemaTypes),
  schema: string('Protobuf is always text.'),
  references: array(object({ name: string(), subject: string(), version: integer() })),
  versions: array(integer(), 'All that are not deleted.'),
  compatibility: string(),
})
