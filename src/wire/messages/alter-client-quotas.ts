/** AlterClientQuotas (49): sets or removes quotas of users, client ids and IP addresses. v1 is flexible. */
import {
  array,
  type Body,
  bool,
  type Draft,
  float64,
  int16,
  int32,
  message,
  nullableString,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const alterClientQuotasRequest = message({
  name: 'AlterClientQuotasRequest',
  apiKey: 49,
  versions: [0, 1],
  flexibleSince: 1,
  body: {
    entries: array(
      struct({
        entity: array(struct({ entityType: string, entityName: nullableString })),
        ops: array(struct({ key: string, value: float64, remove: bool })),
      }),
    ),
    validateOnly: bool,
  },
})

export const alterClientQuotasResponse = message({
  name: 'AlterClientQuotasResponse',
  apiKey: 49,
  versions: [0, 1],
  flexibleSince: 1,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    entries: array(
      struct({
        errorCode: int16,
        errorMessage: nullableString,
        entity: array(struct({ entityType: string, entityName: nullableString })),
      }),
    ),
  },
})

export type AlterClientQuotasRequest = Body<typeof alterClientQuotasRequest>
export type AlterClientQuotasResponse = Draft<typeof alterClientQuotasResponse>
