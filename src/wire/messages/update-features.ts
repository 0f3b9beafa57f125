/**
 * UpdateFeatures (57): sets the cluster's feature levels. All versions are flexible.
 *
 * - v1: a `validateOnly` flag. v2: the response has no per-feature results.
 */
import {
  array,
  type Body,
  bool,
  type Draft,
  essential,
  int8,
  int16,
  int32,
  message,
  nullableString,
  since,
  string,
  struct,
  until,
  withDefault,
} from './schema.ts'

export const updateFeaturesRequest = message({
  name: 'UpdateFeaturesRequest',
  apiKey: 57,
  versions: [0, 2],
  flexibleSince: 0,
  body: {
    timeoutMs: withDefault(int32, 60_000),
    featureUpdates: array(
      struct({
        feature: string,
        maxVersionLevel: int16,
        allowDowngrade: essential(until(0, bool, false)),
        upgradeType: essential(since(1, int8, 1)),
      }),
    ),
    validateOnly: essential(since(1, bool, false)),
  },
})

export const updateFeaturesResponse = message({
  name: 'UpdateFeaturesResponse',
  apiKey: 57,
  versions: [0, 2],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: int16,
    errorMessage: nullableString,
    results: until(1, array(struct({ feature: string, errorCode: int16, errorMessage: nullableString })), []),
  },
})

export type UpdateFeaturesRequest = Body<typeof updateFeaturesRequest>
export type UpdateFeaturesResponse = Draft<typeof updateFeaturesResponse>
