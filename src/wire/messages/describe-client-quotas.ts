/** DescribeClientQuotas (48): returns the quotas of users, client ids and IP addresses. v1 is flexible. */
import {
  array,
  type Body,
  bool,
  type Draft,
  float64,
  int8,
  int16,
  int32,
  message,
  nullableArray,
  nullableString,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const describeClientQuotasRequest = message({
  name: 'DescribeClientQuotasRequest',
  apiKey: 48,
  versions: [0, 1],
  flexibleSince: 1,
  body: {
    components: array(struct({ entityType: string, matchType: int8, match: nullableString })),
    strict: bool,
  },
})

export const describeClientQuotasResponse = message({
  name: 'DescribeClientQuotasResponse',
  apiKey: 48,
  versions: [0, 1],
  flexibleSince: 1,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: int16,
    errorMessage: nullableString,
    entries: nullableArray(
      struct({
        entity: array(struct({ entityType: string, entityName: nullableString })),
        values: array(struct({ key: string, value: float64 })),
      }),
    ),
  },
})

export type DescribeClientQuotasRequest = Body<typeof describeClientQuotasRequest>
export type DescribeClientQuotasResponse = Draft<typeof describeClientQuotasResponse>
