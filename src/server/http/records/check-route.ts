/** The route that checks and encodes records before a client produces them. */
import { array, integer, object, string } from '../../../base/json-schema.ts'
import { givenBytes, givenHeaders } from '../../../wire/queue-operations.ts'
import type { Routes } from '../route.ts'
import { resultOf } from '../topics/asked.ts'
import { bodyCheck } from '../writes/body-check.ts'
import { checkRecords } from './check.ts'
import { recordsCheck } from './check-types.ts'

const whole = { ...integer(), minimum: 0 }
const record = object(
  { value: givenBytes },
  { key: givenBytes, headers: givenHeaders, partition: whole, timestampMs: whole },
)
const body = object(
  { records: { ...array(record), minItems: 1, maxItems: 10_000 } },
  {
    subject: string('Each value is JSON, and is encoded with the latest schema of this subject.'),
    message: string('With a Protobuf schema: the top-level message. The first by default.'),
  },
)
const requestIn = bodyCheck(body)

export const checkRoute: Routes = {
  'POST /api/v1/topics/:name/records/check': {
    id: 'checkRecords',
    summary: 'Check records without storing them, and encode them with a schema',
    description: 'Needs Write on the topic. `refused` names the first record that the topic would not take.',
    body,
    response: recordsCheck,
    action: 'check records',
    isRoutine: true,
    quotas: ['request_percentage'],
    async run({ gateway, name, body }) {
      const request = requestIn(body)
      const checking = gateway.withContext('check', context => checkRecords(context, name, request, gateway.schemaWork))
      return { status: 200, body: await resultOf(checking) }
    },
  },
}
