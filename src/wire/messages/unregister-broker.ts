/** UnregisterBroker (64): removes a broker from the cluster. One version, which is flexible. */
import { type Body, type Draft, int16, int32, message, nullableString, withDefault } from './schema.ts'

export const unregisterBrokerRequest = message({
  name: 'UnregisterBrokerRequest',
  apiKey: 64,
  versions: [0, 0],
  flexibleSince: 0,
  body: { brokerId: int32 },
})

export const unregisterBrokerResponse = message({
  name: 'UnregisterBrokerResponse',
  apiKey: 64,
  versions: [0, 0],
  flexibleSince: 0,
  body: { throttleTimeMs: withDefault(int32, 0), errorCode: int16, errorMessage: nullableString },
})

export type UnregisterBrokerRequest = Body<typeof unregisterBrokerRequest>
export type UnregisterBrokerResponse = Draft<typeof unregisterBrokerResponse>
