/** The response of the route that checks records. This file imports nothing from Node, because the console uses it too. */
import { array, integer, nullable, object, string, type TypeOf } from '../../../base/json-schema.ts'

export type RecordsCheck = TypeOf<typeof recordsCheck>
export const recordsCheck = object(
  {
    id: string("The topic's id."),
    refused: nullable(object({ index: integer(), message: string() })),
    expiring: integer('The records whose timestamps are so old that retention would delete them soon.'),
  },
  {
    values: array(
      nullable(object({ base64: string() })),
      'With `subject`: each encoded value. Null for a tombstone, and for a value that names a schema already.',
    ),
  },
)
