/**
 * DeleteGroups (42): deletes empty groups and their offsets.
 *
 * - v1: throttling begins after the response is sent. v2: flexible. v3: error messages.
 */
import {
  array,
  type Body,
  type Draft,
  int16,
  int32,
  message,
  nullableString,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const deleteGroupsRequest = message({
  name: 'DeleteGroupsRequest',
  apiKey: 42,
  versions: [0, 3],
  flexibleSince: 2,
  body: {
    groupsNames: array(string),
  },
})

export const deleteGroupsResponse = message({
  name: 'DeleteGroupsResponse',
  apiKey: 42,
  versions: [0, 3],
  flexibleSince: 2,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    results: array(struct({ groupId: string, errorCode: int16, errorMessage: since(3, nullableString, null) })),
  },
})

export type DeleteGroupsRequest = Body<typeof deleteGroupsRequest>
export type DeleteGroupsResponse = Draft<typeof deleteGroupsResponse>
