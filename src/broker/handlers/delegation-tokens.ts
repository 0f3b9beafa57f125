/**
 * CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken and DescribeDelegationToken. Delegation tokens are
 * not supported. Every client gets the error that Apache Kafka returns on an unauthenticated connection.
 */
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { CreateDelegationTokenResponse } from '../../wire/messages/create-delegation-token.ts'
import type { DescribeDelegationTokenResponse } from '../../wire/messages/describe-delegation-token.ts'
import type { RenewDelegationTokenResponse } from '../../wire/messages/renew-delegation-token.ts'
import { handler } from '../request/handler.ts'

const refusal = 'DELEGATION_TOKEN_REQUEST_NOT_ALLOWED'

export const createDelegationToken = handler({
  api: apis.createDelegationToken,
  handle: () => notCreated(refusal),
  failed: (_request, error) => notCreated(error),
})

function notCreated(error: KafkaErrorName): CreateDelegationTokenResponse {
  return {
    errorCode: kafkaErrors[error],
    principalType: 'User',
    principalName: 'ANONYMOUS',
    tokenRequesterPrincipalType: '',
    tokenRequesterPrincipalName: '',
    issueTimestampMs: -1,
    expiryTimestampMs: -1,
    maxTimestampMs: -1,
    tokenId: '',
    hmac: Buffer.alloc(0),
  }
}

export const renewDelegationToken = handler({
  api: apis.renewDelegationToken,
  handle: () => unchanged(refusal),
  failed: (_request, error) => unchanged(error),
})

export const expireDelegationToken = handler({
  api: apis.expireDelegationToken,
  handle: () => unchanged(refusal),
  failed: (_request, error) => unchanged(error),
})

function unchanged(error: KafkaErrorName): RenewDelegationTokenResponse {
  return { errorCode: kafkaErrors[error], expiryTimestampMs: -1 }
}

export const describeDelegationToken = handler({
  api: apis.describeDelegationToken,
  handle: () => notDescribed(refusal),
  failed: (_request, error) => notDescribed(error),
})

function notDescribed(error: KafkaErrorName): DescribeDelegationTokenResponse {
  return { errorCode: kafkaErrors[error], tokens: [] }
}
