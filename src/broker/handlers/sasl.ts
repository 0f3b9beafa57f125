/**
 * SaslHandshake and SaslAuthenticate on a listener without SASL. As in Apache Kafka, a client that is configured for
 * SASL gets an error that explains this, instead of a closed connection.
 */
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { SaslAuthenticateResponse } from '../../wire/messages/sasl-authenticate.ts'
import type { SaslHandshakeResponse } from '../../wire/messages/sasl-handshake.ts'
import { handler } from '../request/handler.ts'

export const saslHandshake = handler({
  api: apis.saslHandshake,
  handle: () => noMechanisms('ILLEGAL_SASL_STATE'),
  failed: (_request, error) => noMechanisms(error),
})

function noMechanisms(error: KafkaErrorName): SaslHandshakeResponse {
  return { errorCode: kafkaErrors[error], mechanisms: [] }
}

export const saslAuthenticate = handler({
  api: apis.saslAuthenticate,
  handle: () => refused('ILLEGAL_SASL_STATE', 'There is no authentication on this broker: connect without SASL.'),
  failed: (_request, error) => refused(error, null),
})

function refused(error: KafkaErrorName, errorMessage: string | null): SaslAuthenticateResponse {
  return { errorCode: kafkaErrors[error], errorMessage, authBytes: Buffer.alloc(0) }
}
